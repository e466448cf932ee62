import { shareLimit } from '../../base/services/fair-share.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { TraceMark } from './span.ts'

/** Traces per minute for one route or method, so that a frequent failure leaves room for a rare one. */
const OF_NAME_MAX = { failed: 40, slow: 10 }
/** Traces per minute for one project. Failed and slow ones count separately, as do requests and calls, so none crowds out another. */
const OF_PROJECT_MAX = 120
const OF_NODE_MAX = 1_200
/** Spans per minute, beyond those that every kept trace gets. */
const EXTRA_SPANS_MAX = 10_000
/** Messages and stacks per minute that stay in memory, beyond the first of each service in a kept trace. */
const ERROR_TEXTS_MAX = 600

type Limit = [counter: string, max: number]

/** Limits how many traces and spans a node keeps in a minute. The busiest project is refused first. */
export class TraceBudget {
  readonly #clock: Clock
  readonly #counts = new Map<string, number>()
  #minute = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  takeTrace(project: string, { reason, name, host }: TraceMark): boolean {
    this.#renew()
    const group = `${project} ${reason} ${host === undefined ? 'calls' : 'requests'}`
    return this.#take([
      [`${group} ${name}`, OF_NAME_MAX[reason]],
      [group, OF_PROJECT_MAX],
      ...this.#shared('traces/', project, OF_NODE_MAX),
    ])
  }

  takeExtraSpan(project: string): boolean {
    this.#renew()
    return this.#take(this.#shared('spans/', project, EXTRA_SPANS_MAX))
  }

  takeErrorText(project: string): boolean {
    this.#renew()
    return this.#take(this.#shared('errors/', project, ERROR_TEXTS_MAX))
  }

  #shared(counter: string, project: string, max: number): Limit[] {
    return [
      [counter + project, shareLimit(this.#used(counter), max)],
      [counter, max],
    ]
  }

  #take(limits: readonly Limit[]): boolean {
    if (limits.some(([counter, max]) => this.#used(counter) >= max)) return false

    for (const [counter] of limits) this.#counts.set(counter, this.#used(counter) + 1)
    return true
  }

  #used(counter: string): number {
    return this.#counts.get(counter) ?? 0
  }

  #renew(): void {
    const minute = Math.floor(this.#clock.nowMs() / MINUTE_MS)
    if (minute !== this.#minute) this.#counts.clear()
    this.#minute = minute
  }
}
