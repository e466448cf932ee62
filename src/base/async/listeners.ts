/** A set of callbacks. */
export class Listeners<Arguments extends unknown[] = []> {
  readonly #listeners = new Set<(...args: Arguments) => void>()

  get size(): number {
    return this.#listeners.size
  }

  /** @returns a function that removes the listener */
  add(listener: (...args: Arguments) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Calls the listeners in the order they were added. If a listener throws, the error propagates to the caller. */
  emit(...args: Arguments): void {
    for (const listener of this.#listeners) listener(...args)
  }

  clear(): void {
    this.#listeners.clear()
  }
}
