import type { Component } from '../base/component.ts'
import type { Clock, Timer } from '../base/time.ts'

/** A component that checks at an interval whether to dial peers in the background. Stopping it aborts the dials and waits for them. */
export abstract class PeriodicDialler implements Component {
  abstract readonly name: string
  readonly #clock: Clock
  readonly #intervalMs: number
  readonly #dials = new Set<Promise<void>>()
  readonly #stopped = new AbortController()
  #timer: Timer | undefined

  constructor(clock: Clock, intervalMs: number) {
    this.#clock = clock
    this.#intervalMs = intervalMs
  }

  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    this.#timer = this.#clock.every(this.#intervalMs, () => this.check(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort(new Error('The node is stopping.'))
    await Promise.all(this.#dials)
  }

  protected abstract check(): void

  /** Number of dials in progress. */
  protected get dialCount(): number {
    return this.#dials.size
  }

  /** @param dial must never reject */
  protected inBackground(dial: (signal: AbortSignal) => Promise<void>): void {
    const running = dial(this.#stopped.signal).finally(() => this.#dials.delete(running))
    this.#dials.add(running)
  }
}
