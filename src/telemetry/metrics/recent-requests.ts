import { MINUTE_MS } from '../../base/time.ts'

/** Window length in minutes, including the current minute. */
export const RECENT_MINUTES = 5
/** Failures are forgotten early only if there has been none for this long. */
const RECOVERY_MS = 10_000
/** They are also kept until the successes since would be this unlikely at the earlier failure rate. Without traffic, nothing proves a recovery. */
const RECOVERY_PROBABILITY = 0.05

export interface RequestCounts {
  requests: number
  failures: number
}

interface Minute extends RequestCounts {
  minute: number
}

interface History {
  minutes: Minute[]
  /** The latest failure, the failure rate at that time, and the number of successes since. */
  lastFailure?: { atMs: number; share: number; successes: number } | undefined
}

/** Counts the requests and failures of each host or service over the last few minutes, or since it recovered. */
export class RecentRequests {
  readonly #histories = new Map<string, History>()
  readonly #namesMax: number

  constructor(namesMax: number) {
    this.#namesMax = namesMax
  }

  add(name: string, nowMs: number, { calls, errors }: { calls: number; errors: number }): void {
    const minute = Math.floor(nowMs / MINUTE_MS)
    const known = this.#histories.get(name)
    if (!known && this.#histories.size >= this.#namesMax) this.#evictIdle(minute)
    if (!known && this.#histories.size >= this.#namesMax) return
    const history = known ?? { minutes: [] }
    this.#histories.set(name, history)
    history.minutes = history.minutes.filter((one) => isRecent(one, minute))
    const existing = history.minutes.find((one) => one.minute === minute)
    if (existing) {
      existing.requests += calls
      existing.failures += errors
    } else history.minutes.push({ minute, requests: calls, failures: errors })
    if (errors > 0) {
      const { requests, failures } = totalOf(history.minutes)
      history.lastFailure = { atMs: nowMs, share: failures / requests, successes: 0 }
    } else if (history.lastFailure) history.lastFailure.successes += calls
  }

  of(name: string, nowMs: number): RequestCounts {
    const history = this.#histories.get(name)
    if (history && hasRecovered(history, nowMs)) this.#histories.delete(name)
    const minute = Math.floor(nowMs / MINUTE_MS)
    return totalOf(this.#histories.get(name)?.minutes.filter((one) => isRecent(one, minute)) ?? [])
  }

  #evictIdle(minute: number): void {
    for (const [name, { minutes }] of this.#histories) {
      if (!minutes.some((one) => isRecent(one, minute))) this.#histories.delete(name)
    }
  }
}

function hasRecovered({ lastFailure }: History, nowMs: number): boolean {
  if (!lastFailure || nowMs - lastFailure.atMs < RECOVERY_MS) return false
  return isRecovery(lastFailure.share, lastFailure.successes)
}

/** Whether this many successes in a row would be unlikely if the share of failures were unchanged. */
export function isRecovery(share: number, successes: number): boolean {
  return (1 - share) ** successes < RECOVERY_PROBABILITY
}

export function totalOf(counts: readonly RequestCounts[]): RequestCounts {
  return {
    requests: counts.reduce((sum, { requests }) => sum + requests, 0),
    failures: counts.reduce((sum, { failures }) => sum + failures, 0),
  }
}

/** Whether the minute falls within the window. Minutes in the future, which can exist after the clock is set back, do not count. */
function isRecent(one: Minute, now: number): boolean {
  return one.minute <= now && now - one.minute < RECENT_MINUTES
}
