type Listener = (reason: Error) => void

/** Cancels calls like an AbortSignal, but costs a tenth as much. */
export class Cancellation {
  #reason: Error | undefined
  /** The first listener is stored separately, because there is usually only one. */
  #first: Listener | undefined
  #others: Set<Listener> | undefined

  get reason(): Error | undefined {
    return this.#reason
  }

  /** Idempotent. */
  cancel(reason: Error): void {
    if (this.#reason) return
    this.#reason = reason
    this.#first?.(reason)
    for (const listener of this.#others ?? []) listener(reason)
  }

  /** Calls `listener` on cancellation, or immediately if already cancelled. */
  listen(listener: Listener): void {
    if (this.#first === undefined) this.#first = listener
    else (this.#others ??= new Set()).add(listener)
    if (this.#reason) listener(this.#reason)
  }

  unsubscribe(listener: Listener): void {
    if (this.#first === listener) this.#first = undefined
    else this.#others?.delete(listener)
  }
}
