import { AsyncLocalStorage } from 'node:async_hooks'
import { callContext } from '../call-context.ts'
import type { Invocation } from '../invocation.ts'

/** Connects a {@link LocalStream} to the dispatcher that runs its method. */
export interface StreamHooks {
  /** Called on activity, to reset the idle timeout. */
  moved(): void
  /**
   * @returns the validated item, or a promise of it
   * @throws if the item is invalid
   */
  checked(item: unknown): unknown
  /** Converts an error thrown by the method into an error that is safe to show to the reader. */
  methodError(error: unknown): unknown
  /** Called when the method has returned. @param failure undefined if the stream was complete or cancelled */
  returned(isError: boolean, failure?: unknown): void
}

interface Reader {
  resolve: (result: IteratorResult<unknown, undefined>) => void
  reject: (error: unknown) => void
}

const END: IteratorResult<unknown, undefined> = { done: true, value: undefined }

/**
 * The items of a local streaming method. Each item is produced on demand, validated and passed on. The call stays open until the stream
 * completes, fails or is cancelled; then the method is stopped.
 */
export class LocalStream implements AsyncIterableIterator<unknown, undefined> {
  readonly #invocation: Invocation
  readonly #items: AsyncIterator<unknown>
  readonly #hooks: StreamHooks
  /** Runs code in the call's async context. This function is cached, because creating it takes longer than producing a typical stream item. */
  readonly #inContext: <T>(work: () => T) => T
  #reader: Reader | undefined
  /** Whether an item has been requested from the method and is still pending. */
  #isRequested = false
  #hasEnded = false
  #failure: { error: unknown } | undefined

  constructor(invocation: Invocation, items: AsyncIterable<unknown>, tracker: StreamHooks) {
    this.#invocation = invocation
    this.#items = items[Symbol.asyncIterator]()
    this.#hooks = tracker
    this.#inContext = callContext.run(invocation, () => AsyncLocalStorage.snapshot())
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Only one `next` call may be pending at a time. */
  next(): Promise<IteratorResult<unknown, undefined>> {
    if (this.#hasEnded) return this.#end()
    if (this.#reader)
      return Promise.reject(new TypeError('Cannot request the next stream item before the previous one has arrived'))
    this.#hooks.moved()
    return new Promise((resolve, reject) => {
      this.#reader = { resolve, reject }
      this.#ask()
    })
  }

  return(): Promise<IteratorResult<unknown, undefined>> {
    if (!this.#hasEnded) {
      this.#hasEnded = true
      this.#takeReader()?.resolve(END)
      this.#stopMethod(false)
      this.#invocation.streamEnded()
    }
    return Promise.resolve(END)
  }

  /** Aborts the stream and passes the reason to its reader. */
  abort(reason: Error): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    const reader = this.#takeReader()
    if (reader) reader.reject(reason)
    else this.#failure = { error: reason }
    this.#stopMethod(true)
  }

  #ask(): void {
    this.#isRequested = true
    let pending: Promise<IteratorResult<unknown>>
    try {
      pending = this.#inContext(() => this.#items.next())
    } catch (error) {
      pending = Promise.reject(error)
    }
    pending.then(this.#take, this.#failed)
  }

  readonly #take = (next: IteratorResult<unknown>): void => {
    this.#isRequested = false
    if (this.#hasEnded) return
    if (next.done) {
      this.#finish()
      return
    }
    try {
      const item = this.#hooks.checked(next.value)
      if (item instanceof Promise) item.then((value: unknown) => this.#give(value), this.#failed)
      else this.#give(item)
    } catch (error) {
      this.#failed(error)
    }
  }

  #give(value: unknown): void {
    if (this.#hasEnded) return
    this.#hooks.moved()
    this.#takeReader()?.resolve({ done: false, value })
  }

  readonly #failed = (error: unknown): void => {
    // Ignore errors once the stream has no reader.
    if (this.#hasEnded) return
    const hasReturned = this.#isRequested
    this.#isRequested = false
    this.#hasEnded = true
    const reader = this.#takeReader()
    if (hasReturned) {
      const failure = this.#hooks.methodError(error)
      reader?.reject(failure)
      this.#hooks.returned(true, failure)
    } else {
      // The item was invalid. The method itself is still running, so it must be stopped.
      reader?.reject(error)
      this.#stopMethod(true, error)
    }
    this.#invocation.streamEnded()
  }

  #finish(): void {
    this.#hasEnded = true
    this.#takeReader()?.resolve(END)
    this.#hooks.returned(false)
    this.#invocation.streamEnded()
  }

  #end(): Promise<IteratorResult<unknown, undefined>> {
    const failure = this.#failure
    this.#failure = undefined
    return failure ? Promise.reject(failure.error) : Promise.resolve(END)
  }

  #takeReader(): Reader | undefined {
    const reader = this.#reader
    this.#reader = undefined
    return reader
  }

  /** Asks the method to stop. A hung generator counts as running until it returns. */
  #stopMethod(isError: boolean, failure?: unknown): void {
    const onReturned = (): void => this.#hooks.returned(isError, failure)
    try {
      const stopped = this.#inContext(() => this.#items.return?.())
      Promise.resolve(stopped).then(onReturned, onReturned)
    } catch {
      onReturned()
    }
  }
}
