import type { Clock, Timer } from '../../base/time.ts'
import type { Reply } from '../../rpc/index.ts'

/** Maximum time that calls wait for the next instance after a crash, or after an update has ended without one. */
const GAP_MS_MAX = 15_000

interface WaitingCall {
  reply: Reply
  begin: () => void
}

/**
 * Holds calls while a service has no ready instance. This happens during a stop-first update, and during a restart after a crash. Waiting
 * calls can still time out, and the dispatcher limits their number.
 */
export class CallGap {
  readonly #clock: Clock
  /** `opening` means that the old instances are stopping. `restart` means that the gap was caused by a crash. */
  #state: 'closed' | 'opening' | 'open' | 'restart' = 'closed'
  #waiting: WaitingCall[] = []
  #limit: Timer | undefined
  #openings = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Whether replacement instances are expected. */
  get isOpen(): boolean {
    return this.#state !== 'closed'
  }

  /** Called when the last instance has crashed. @param onTooLong called if no replacement is ready in time */
  openForRestart(onTooLong: () => void): void {
    this.#open('restart')
    this.#startLimit(onTooLong)
  }

  /**
   * Called while the old instances are still running. The service's own stop and start deadlines limit the wait.
   * @returns a function to call once the update has ended, and the old instances have started again if it failed
   */
  openForUpdate(onTooLong: () => void): () => void {
    const opening = this.#open('opening')
    return () => {
      if (this.isOpen && this.#openings === opening) this.#startLimit(onTooLong)
    }
  }

  #open(state: 'opening' | 'restart'): number {
    this.#state = state
    this.#limit?.cancel()
    return ++this.#openings
  }

  #startLimit(onTooLong: () => void): void {
    this.#limit = this.#clock.after(GAP_MS_MAX, () => {
      this.close()
      onTooLong()
    })
  }

  /** Called when all old instances have exited. From then on, any instance that becomes ready is a replacement. */
  oldHaveExited(): void {
    if (this.#state === 'opening') this.#state = 'open'
  }

  /** Called when an instance starts accepting calls. */
  instanceReady(): void {
    if (this.#state !== 'opening') this.close()
  }

  /** Called when the crashed instance will not be back soon. */
  restartFailed(): void {
    if (this.#state === 'restart') this.close()
  }

  /** Releases the waiting calls. They fail if no instance is ready. */
  close(): void {
    if (!this.isOpen) return
    this.#state = 'closed'
    this.#limit?.cancel()
    for (const { reply, begin } of this.#waiting.splice(0)) {
      try {
        begin()
      } catch (error) {
        reply.reject(error)
      }
    }
  }

  /** @param begin forwards the call, or throws if it cannot */
  wait(reply: Reply, begin: () => void): void {
    this.#waiting.push({ reply, begin })
  }
}
