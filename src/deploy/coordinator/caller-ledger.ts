import type { ControlStore } from '../../base/store/control-store.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { OWN_TASK } from '../../service/index.ts'
import type { RecordedCall } from './private-calls.ts'
import type { PlanReport } from '../model.ts'
import { Records } from './records.ts'

/** Callers are remembered for this many days. */
export const CALLER_DAYS = 7
/** Maximum number of callers tracked per method. The most recent callers are retained. */
const CALLERS_MAX = 32
const METHODS_MAX = 128
const PREFIX = 'deploy/callers/'

/** Last day (counted from 1970, UTC) on which each caller called each method. */
type Days = Record<string, Record<string, number>>

/**
 * Tracks the recent callers of each method of the deployed services, as reported by the nodes. Each caller's entry is written to the store at
 * most once a day.
 */
export class CallerLedger {
  readonly #clock: Pick<Clock, 'wallMs'>
  readonly #services: Records<Days>
  /** Serialises changes, so that concurrent reports do not overwrite each other. */
  readonly #queue = new SerialQueue()

  constructor(store: ControlStore, clock: Pick<Clock, 'wallMs'>) {
    this.#services = new Records(store, PREFIX)
    this.#clock = clock
  }

  load(): Promise<void> {
    return this.#services.load()
  }

  note(report: PlanReport): Promise<void> {
    return this.#queue.run(() => this.#note(report))
  }

  /** Lists a method's callers, most recent first, as service names or `person:<name>`. */
  callersOf(service: string, method: string): string[] {
    return this.#recent(service, method).filter((caller) => caller !== service && caller !== OWN_TASK)
  }

  /** Whether a method has recently run a task that its own service queued, or an event. */
  hasRunOwnTask(service: string, method: string): boolean {
    return this.#recent(service, method).includes(OWN_TASK)
  }

  /** Lists the services whose events were recently queued for a method or, without one, for any method of the service. */
  publishersOf(service: string, method?: string): string[] {
    const isWanted = (name: string): boolean =>
      method === undefined ? name.startsWith(`${service}/`) : name === `${service}/${method}`
    return [...this.#services.byName].flatMap(([publisher, days]) =>
      Object.keys(days).some((name) => isWanted(name) && this.#recent(publisher, name).includes(publisher))
        ? publisher
        : [],
    )
  }

  /** Lists every caller and method pair across all services. */
  calls(): RecordedCall[] {
    return [...this.#services.byName].flatMap(([service, days]) =>
      Object.keys(days).flatMap((method) =>
        this.callersOf(service, method).map((caller) => ({ caller, service, method })),
      ),
    )
  }

  forget(service: string): Promise<void> {
    return this.#queue.run(async () => {
      if (this.#services.get(service)) await this.#services.delete(service)
    })
  }

  async #note({ assignments }: PlanReport): Promise<void> {
    for (const { service, callers } of assignments) {
      if (!callers) continue
      const before = this.#services.get(service) ?? {}
      const after = withCallers(before, callers, this.#today())
      if (after !== before) await this.#services.set(service, after)
    }
  }

  #recent(service: string, method: string): string[] {
    const oldest = this.#today() - CALLER_DAYS
    return Object.entries(ownValue(this.#services.get(service) ?? {}, method) ?? {})
      .filter(([, day]) => day >= oldest)
      .sort(([, a], [, b]) => b - a)
      .map(([caller]) => caller)
  }

  #today(): number {
    return Math.floor(this.#clock.wallMs() / DAY_MS)
  }
}

/** Adds reported callers. @returns `before` itself when nothing is new */
function withCallers(before: Days, reported: Readonly<Record<string, readonly string[]>>, today: number): Days {
  const isNew = Object.entries(reported).some(([method, callers]) => {
    const known = ownValue(before, method) ?? {}
    return callers.some((caller) => ownValue(known, caller) !== today)
  })
  if (!isNew) return before
  const after: Days = {}
  for (const method of [...new Set([...Object.keys(reported), ...Object.keys(before)])].slice(0, METHODS_MAX)) {
    const now = (ownValue(reported, method) ?? []).map((caller) => [caller, today] as const)
    const days = Object.entries({ ...ownValue(before, method), ...Object.fromEntries(now) })
    const retained = days
      .filter(([, day]) => day >= today - CALLER_DAYS)
      .sort(([, a], [, b]) => b - a)
      .slice(0, CALLERS_MAX)
    if (retained.length > 0) after[method] = Object.fromEntries(retained)
  }
  return after
}
