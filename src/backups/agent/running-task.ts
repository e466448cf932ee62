import { type Clock, delay, type Timer } from '../../base/time.ts'
import { RESUME_MS_MAX, type TaskEvent, type TaskProgress } from '../contract/backup-task.ts'

const PROGRESS_MS = 1_000
/** Longer than the leader keeps trying, because the node may notice the loss of the connection first. */
const UNFOLLOWED_MS_MAX = RESUME_MS_MAX + 20_000

/** Reports a task to the leader, and cancels it when the leader no longer listens. */
export class RunningTask {
  /** Never rejects. */
  readonly outcome: Promise<TaskEvent>
  readonly #clock: Clock
  readonly #progress: () => TaskProgress
  readonly #ended = new AbortController()
  /** Set while the leader may resume the task. */
  #onExpiry: (() => void) | undefined
  #expiry: Timer | undefined
  #followers = 0

  /** @param perform must never reject */
  constructor(clock: Clock, progress: () => TaskProgress, perform: (signal: AbortSignal) => Promise<TaskEvent>) {
    this.#clock = clock
    this.#progress = progress
    this.outcome = perform(this.#ended.signal).finally(() => this.#ended.abort())
  }

  /** Keeps the task and its outcome for a while after the leader's stream ends. */
  allowResume(onExpiry: () => void): void {
    this.#onExpiry = onExpiry
  }

  /** Cancels the task as soon as nobody follows it. */
  forbidResume(): void {
    this.#onExpiry?.()
    this.#onExpiry = undefined
    if (this.#followers === 0) this.#onUnfollowed()
  }

  async *follow(gone: AbortSignal): AsyncGenerator<TaskEvent> {
    const { signal } = this.#ended
    let isFollowing = true
    const leave = (): void => {
      if (isFollowing && --this.#followers === 0) this.#onUnfollowed()
      isFollowing = false
    }
    this.#followers++
    this.#expiry?.cancel()
    gone.addEventListener('abort', leave)
    try {
      while (!signal.aborted && !gone.aborted) {
        yield { ...this.#progress() }
        await delay(this.#clock, PROGRESS_MS, signal).catch(() => {})
      }
      if (!gone.aborted) yield await this.outcome
    } finally {
      leave()
    }
  }

  #onUnfollowed(): void {
    this.#expiry?.cancel()
    if (this.#onExpiry) this.#expiry = this.#clock.after(UNFOLLOWED_MS_MAX, () => this.forbidResume())
    else this.#ended.abort(new Error('The leader cancelled the task'))
  }
}
