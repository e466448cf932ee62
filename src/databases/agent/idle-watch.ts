import type { ReplicaReport } from '../contract/replication.ts'

/** Longer than the interval of the health check, so that one has run since the last change. */
const IDLE_AFTER_MS = 20_000

/** Decides whether a copy is idle: it works, and its data, its role and its standbys have not changed for a while. */
export class IdleWatch {
  #unchanged: { key: string; sinceMs: number; untilMs: number } | undefined

  get isIdle(): boolean {
    return this.#unchanged !== undefined && this.#unchanged.untilMs - this.#unchanged.sinceMs >= IDLE_AFTER_MS
  }

  /** @param writeMark see `ServerState.writeMark` */
  note(report: ReplicaReport | undefined, writeMark: string | undefined, nowMs: number): void {
    const isWorking = report?.state === 'primary' || report?.state === 'streaming'
    if (!isWorking || writeMark === undefined) return this.reset()

    const key = JSON.stringify([report, writeMark])
    const sinceMs = this.#unchanged?.key === key ? this.#unchanged.sinceMs : nowMs
    this.#unchanged = { key, sinceMs, untilMs: nowMs }
  }

  reset(): void {
    this.#unchanged = undefined
  }
}
