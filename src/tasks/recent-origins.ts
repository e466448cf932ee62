import type { Clock } from '../base/time.ts'
import type { TaskHoldings } from './contract/task-holdings.ts'

/** A service counts as queueing for this long after its last task. */
const QUEUEING_MS = 60_000
/** How long a task's confirmation waits for the coordinators. Tasks must also work without them. */
const ANNOUNCE_MS_MAX = 1_000
const ORIGINS_MAX = 256

/**
 * Remembers which services have just queued tasks on this node's disk. Counts reach the coordinators only every few seconds, so a service's first
 * task is announced before it is confirmed. The leader then knows of it even if the machine is lost right away.
 */
export class RecentOrigins {
  readonly #clock: Clock
  readonly #announce: () => Promise<void>
  readonly #lastMs = new Map<string, number>()

  /** @param announce never rejects */
  constructor(clock: Clock, announce: () => Promise<void>) {
    this.#clock = clock
    this.#announce = announce
  }

  async note(origins: readonly string[]): Promise<void> {
    const nowMs = this.#clock.nowMs()
    const isNew = origins.some((origin) => nowMs - (this.#lastMs.get(origin) ?? -Infinity) >= QUEUEING_MS)
    for (const origin of origins) this.#lastMs.set(origin, nowMs)
    if (!isNew) return

    const { promise: late, resolve } = Promise.withResolvers<void>()
    const limit = this.#clock.after(ANNOUNCE_MS_MAX, resolve)
    await Promise.race([this.#announce(), late])
    limit.cancel()
  }

  /** Adds to the counts who is queueing. */
  mark(counts: TaskHoldings['origins']): TaskHoldings['origins'] {
    const nowMs = this.#clock.nowMs()
    for (const [origin, atMs] of this.#lastMs) if (nowMs - atMs >= QUEUEING_MS) this.#lastMs.delete(origin)

    const queueing = [...this.#lastMs.keys()].slice(0, ORIGINS_MAX)
    const uncounted = queueing.filter((origin) => !counts.some(({ service }) => service === origin))
    return [...counts, ...uncounted.map((service) => ({ service, count: 0 }))].map((each) =>
      this.#lastMs.has(each.service) ? { ...each, is_queueing: true } : each,
    )
  }
}
