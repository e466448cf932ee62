import type { ServerState } from '../engines/replication.ts'

/** When the list is full, old samples are merged, so their ages become less exact but not shorter. */
const SAMPLES_MAX = 512
/** Under load, some commit is always waiting for a moment. */
const WAITING_MS_MIN = 2_000

/** Remembers when a primary's log reached each offset. A server's own figures for lag say nothing while a standby is absent or catching up. */
export class LogAges {
  /** The bytes up to `offset` were first seen at `atMs`. */
  #samples: { offset: number; atMs: number }[] = []
  /** The most that any standby has had. */
  #acknowledged = 0
  #blocked: { how: NonNullable<ServerState['blocked']>; sinceMs: number } | undefined

  note({ offset, standbys, blocked }: ServerState, nowMs: number): void {
    if (offset > (this.#samples.at(-1)?.offset ?? -1)) this.#samples.push({ offset, atMs: nowMs })
    if (this.#samples.length > SAMPLES_MAX) this.#thin()
    this.#acknowledged = Math.max(this.#acknowledged, ...standbys.map((standby) => standby.offset))
    this.#blocked = blocked && { how: blocked, sinceMs: this.#blocked?.sinceMs ?? nowMs }
  }

  /** Returns how long ago the first byte after an offset was written. */
  ageAfter(offset: number, nowMs: number): number {
    return Math.round(nowMs - (this.#samples.find((sample) => sample.offset > offset)?.atMs ?? nowMs))
  }

  /** Returns how long writes have been held up for lack of a standby, if that is noticeable. */
  waitingMs(nowMs: number): number | undefined {
    if (!this.#blocked) return undefined
    const blockedMs = Math.round(nowMs - this.#blocked.sinceMs)
    const waitingMs =
      this.#blocked.how === 'refusing' ? blockedMs : Math.min(blockedMs, this.ageAfter(this.#acknowledged, nowMs))
    return waitingMs < WAITING_MS_MIN ? undefined : waitingMs
  }

  /** Merges pairs in the older half, so that recent ages stay exact. */
  #thin(): void {
    const older = this.#samples.splice(0, SAMPLES_MAX / 2)
    const merged = older.flatMap(({ atMs }, index) =>
      index % 2 === 0 ? { offset: older[index + 1]?.offset ?? 0, atMs } : [],
    )
    this.#samples.unshift(...merged)
  }
}
