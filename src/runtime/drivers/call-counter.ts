import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import { isStream, type Reply } from '../../rpc/index.ts'
import { withoutStack } from '../../service/calls/thrown-at.ts'

/** Observes the progress of a call. */
export interface CallFollower {
  /** Called when the next stream item is requested. */
  moved(): void
  ended(): void
}

/** Counts in-flight calls. A streaming call is in flight until its stream has been read to the end. */
export class CallCounter {
  #count = 0
  #waiting: (() => void)[] = []
  readonly #mask: SecretMask | undefined

  /** @param mask applied to the errors of calls and streams */
  constructor(mask?: SecretMask) {
    this.#mask = mask
  }

  get count(): number {
    return this.#count
  }

  /**
   * Counts a call until it gets a reply or its stream closes.
   * @returns a reply that forwards the result to `reply`
   */
  begin(reply: Reply, follower?: CallFollower): Reply {
    this.#count++
    return {
      resolve: (value) => {
        const isOpen = isStream(value)
        if (!isOpen) this.#ended(follower)
        reply.resolve(isOpen ? this.#followed(value, follower) : value)
      },
      reject: (error) => {
        this.#ended(follower)
        reply.reject(this.#forCaller(error))
      },
    }
  }

  /** Resolves when no call is running. */
  idle(): Promise<void> {
    if (this.#count === 0) return Promise.resolve()
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  #forCaller(error: unknown): unknown {
    return withoutStack(this.#mask?.error(error) ?? error)
  }

  #ended(follower: CallFollower | undefined): void {
    follower?.ended()
    this.#count--
    if (this.#count > 0) return
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  #followed(stream: AsyncIterable<unknown>, follower: CallFollower | undefined): AsyncIterable<unknown> {
    const items = stream[Symbol.asyncIterator]()
    let isOpen = true
    const end = (): void => {
      if (isOpen) this.#ended(follower)
      isOpen = false
    }
    const trackStep = async (step: Promise<IteratorResult<unknown>>): Promise<IteratorResult<unknown>> => {
      try {
        const result = await step
        if (result.done) end()
        return result
      } catch (error) {
        end()
        throw this.#forCaller(error)
      }
    }
    const iterator = {
      next: () => {
        follower?.moved()
        return trackStep(items.next())
      },
      return: (value?: unknown) => trackStep(items.return?.(value) ?? Promise.resolve({ done: true, value })),
    }
    return { [Symbol.asyncIterator]: () => iterator }
  }
}
