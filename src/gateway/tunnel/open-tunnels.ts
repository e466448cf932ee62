import { Listeners } from '../../base/async/listeners.ts'

/** Counts the tunnels to each instance, so that an instance is stopped only after every gateway has released it. */
export class OpenTunnels {
  readonly #counts = new Map<string, number>()
  readonly #waiting = new Map<string, (() => void)[]>()
  readonly #listeners = new Listeners<[instance: string]>()

  count(instance: string): number {
    return this.#counts.get(instance) ?? 0
  }

  opened(instance: string): void {
    this.#counts.set(instance, this.count(instance) + 1)
  }

  closed(instance: string): void {
    const left = this.count(instance) - 1
    if (left > 0) {
      this.#counts.set(instance, left)
      return
    }
    this.#counts.delete(instance)
    for (const resolve of this.#waiting.get(instance) ?? []) resolve()
    this.#waiting.delete(instance)
  }

  /** Notifies the gateways that an instance is draining, and resolves when all tunnels to it have closed. */
  idle(instance: string): Promise<void> {
    if (this.count(instance) === 0) return Promise.resolve()
    this.#listeners.emit(instance)
    return new Promise((resolve) => this.#waiting.set(instance, [...(this.#waiting.get(instance) ?? []), resolve]))
  }

  /** Calls the listener when an instance starts draining. @returns a function that unsubscribes */
  onDraining(listener: (instance: string) => void): () => void {
    return this.#listeners.add(listener)
  }
}
