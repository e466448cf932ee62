/**
 * A task shared by several callers. The task starts once. It is aborted when the last caller gives up, or when another source supplies the
 * result.
 */
export class SharedTask<T> {
  readonly #controller = new AbortController()
  readonly #result = Promise.withResolvers<T>()
  /** Resolves once the work itself has stopped. If the task is cancelled, its result settles immediately, but the work may take longer to stop. */
  readonly ended: Promise<void>
  #waiting = 0
  #isOver = false

  constructor(run: (signal: AbortSignal) => Promise<T>) {
    // Waiting callers receive the failure. If no caller is waiting, the failure must not become an unhandled rejection.
    this.#result.promise.catch(() => {})
    this.ended = run(this.#controller.signal).then(this.#result.resolve, this.#result.reject)
  }

  /** Whether the task has been cancelled or fulfilled. New callers must not join it. */
  get isOver(): boolean {
    return this.#isOver
  }

  /** Settles with the task's result or error. */
  get settled(): Promise<T> {
    return this.#result.promise
  }

  /** @throws the signal's reason if it aborts first; the work continues while any other caller is waiting */
  join(signal?: AbortSignal): Promise<T> {
    if (signal?.aborted) return Promise.reject(signal.reason)
    this.#waiting++
    return new Promise((resolve, reject) => {
      const onAbort = (): void => {
        reject(signal?.reason)
        if (--this.#waiting === 0) this.cancel(signal?.reason)
      }
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#result.promise
        .then(resolve, reject)
        .finally(() => signal?.removeEventListener('abort', onAbort))
        .catch(() => {})
    })
  }

  /** Aborts the work because its result is already available. */
  fulfil(value: T): void {
    this.#isOver = true
    this.#result.resolve(value)
    this.#controller.abort(new Error('The result was supplied by another source.'))
  }

  cancel(reason: unknown): void {
    this.#isOver = true
    this.#result.reject(reason)
    this.#controller.abort(reason)
  }
}
