import { backoffMs } from '../base/async/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'

const RETRY = { minMs: 500, maxMs: 30_000 }

export interface DeliveryNeeds {
  clock: Clock
  random: Random
  /** Sends the current state to the receiver. Rejects to request a retry. */
  deliver(signal: AbortSignal): Promise<void>
  /** Called on the first of a series of consecutive failures. */
  onFailure(reason: string): void
}

/**
 * Keeps one receiver up to date with changing state. Only one delivery runs at a time; if the state changes during a delivery, another
 * delivery follows. Failed deliveries are retried with backoff and jitter.
 */
export class Delivery {
  readonly #needs: DeliveryNeeds
  readonly #stopped = new AbortController()
  #isDue = false
  #running: Promise<void> | undefined
  #retry: Timer | undefined
  #failures = 0
  #failure: string | undefined

  constructor(needs: DeliveryNeeds) {
    this.#needs = needs
  }

  /** Why the last delivery failed; undefined if it succeeded or none has run. */
  get failure(): string | undefined {
    return this.#failure
  }

  /** Delivers immediately. Call this when the state changes or the receiver comes back online. */
  request(): void {
    if (this.#stopped.signal.aborted) return
    this.#isDue = true
    this.#failures = 0
    this.#retry?.cancel()
    this.#running ??= this.#run()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('stopping'))
    this.#retry?.cancel()
    await this.#running
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopped
    try {
      while (this.#isDue && !signal.aborted) {
        this.#isDue = false
        await this.#needs.deliver(signal)
        this.#failures = 0
        this.#failure = undefined
      }
    } catch (error) {
      if (!signal.aborted) this.#failed(error)
    } finally {
      this.#running = undefined
    }
  }

  #failed(error: unknown): void {
    this.#failure = messageOf(error)
    if (this.#failures++ === 0) this.#needs.onFailure(this.#failure)
    const { clock, random } = this.#needs
    // Changes made during the failed delivery wait for the retry, since the receiver is unavailable.
    this.#retry = clock.after(backoffMs(RETRY, this.#failures, random.float()), () => {
      this.#isDue = true
      this.#running ??= this.#run()
    })
  }
}
