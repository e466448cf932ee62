import { DAY_MS, MINUTE_MS } from '../../base/time.ts'
import type { Finding } from '../contract/problem.ts'

/** A problem that has lasted this long, and returns within the same time, is still the same problem. */
const INTERRUPTION_MS = MINUTE_MS
const ENDED_MAX = 100
const OPEN_MAX = 200

/** The time for which a problem has lasted. This type is also the storage format. */
export interface ProblemPeriod
  extends Pick<Finding, 'id' | 'title' | 'severity' | 'service' | 'node_id' | 'seenThrough'> {
  sinceMs: number
  /** Absent while it lasts. */
  untilMs?: number | undefined
}

/** Remembers the problems of the last day, including those that were too brief for an alert. It outlives the leader. */
export class ProblemHistory {
  /** Oldest first. */
  #periods: ProblemPeriod[] = []
  /** When each ended problem could last not have been seen. */
  readonly #hiddenAtMs = new WeakMap<ProblemPeriod, number>()
  #isChanged = false

  get periods(): readonly ProblemPeriod[] {
    return this.#periods
  }

  load(stored: readonly ProblemPeriod[]): void {
    this.#periods = [...stored]
  }

  /** @returns whether {@link periods} has changed since the last call */
  takeChange(): boolean {
    const isChanged = this.#isChanged
    this.#isChanged = false
    return isChanged
  }

  /** Returns when a problem began, if it was already known before a restart or a brief interruption. */
  startOf(id: string, nowMs: number): number | undefined {
    return this.#continued(id, nowMs)?.sinceMs
  }

  /** @param isRunning whether a service runs, so that the problems which are seen through it would show */
  update(current: readonly ProblemPeriod[], nowMs: number, isRunning: (service: string) => boolean): void {
    const ids = new Set(current.map(({ id }) => id))
    for (const period of this.#periods.filter(({ id }) => !ids.has(id))) {
      if (period.untilMs === undefined) this.#setEnd(period, nowMs)
      const isHidden = period.seenThrough !== undefined && !isRunning(period.seenThrough)
      if (isHidden && this.#mayContinue(period, nowMs)) this.#hiddenAtMs.set(period, nowMs)
    }

    for (const problem of current.slice(0, OPEN_MAX)) {
      const period = this.#continued(problem.id, nowMs)
      if (!period) {
        this.#periods.push({ ...problem })
        this.#isChanged = true
        continue
      }

      if (period.untilMs !== undefined) this.#setEnd(period, undefined)
      if (problem.severity === 'error' || period.severity !== 'error')
        Object.assign(period, { title: problem.title, severity: problem.severity })
    }

    const ended = this.#periods.filter(({ untilMs }) => untilMs !== undefined && nowMs - untilMs < DAY_MS)
    const kept = new Set(ended.sort((a, b) => (b.untilMs ?? 0) - (a.untilMs ?? 0)).slice(0, ENDED_MAX))
    this.#periods = this.#periods.filter((period) => period.untilMs === undefined || kept.has(period))
  }

  #continued(id: string, nowMs: number): ProblemPeriod | undefined {
    const period = this.#periods.findLast((each) => each.id === id)
    return period && this.#mayContinue(period, nowMs) ? period : undefined
  }

  #mayContinue(period: ProblemPeriod, nowMs: number): boolean {
    const { sinceMs, untilMs, seenThrough } = period
    if (untilMs === undefined) return true

    const hasLasted = seenThrough !== undefined || untilMs - sinceMs >= INTERRUPTION_MS
    return hasLasted && nowMs - Math.max(untilMs, this.#hiddenAtMs.get(period) ?? 0) < INTERRUPTION_MS
  }

  #setEnd(period: ProblemPeriod, untilMs: number | undefined): void {
    period.untilMs = untilMs
    this.#isChanged = true
  }
}
