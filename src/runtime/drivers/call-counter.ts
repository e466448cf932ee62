import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import { isStream, type Reply } from '../../rpc/index.ts'
import { withoutStack } from '../../service/calls/thrown-at.ts'

/** Observes the progress of a call. */
export interface CallFollower {
  /** Called when the next stream item is requested. */
  moved(): void
  ended(): void
}

/** The calls that began in the same period, and have no reply yet. */
interface Batch {
  count: number
  ended?: PromiseWithResolvers<void>
}

/** Counts in-flight calls. A streaming call is in flight until its stream has been read to the end. */
export class CallCounter {
  #count = 0
  #waiting: (() => void)[] = []
  #batch: Batch = { count: 0 }
  readonly #earlierBatches = new Set<Batch>()
  /** For each open stream, a function that makes it fail. */
  readonly #streams = new Set<(error: Error) => void>()
  #streamError: Error | undefined
  readonly #mask: SecretMask | undefined

  /** @param mask applied to the errors of calls and streams */
  constructor(mask?: SecretMask) {
    this.#mask = mask
  }

  get count(): number {
    return this.#count
  }

  /** The number of calls that have no reply yet. An open stream has had its reply. */
  get unanswered(): number {
    return this.#count - this.#streams.size
  }

  /**
   * Counts a call until it gets a reply or its stream closes.
   * @returns a reply that forwards the result to `reply`
   */
  begin(reply: Reply, follower?: CallFollower): Reply {
    const batch = this.#batch
    batch.count++
    this.#count++
    return {
      resolve: (value) => {
        const isOpen = isStream(value)
        this.#answered(batch)
        if (!isOpen) this.#ended(follower)
        reply.resolve(isOpen ? this.#followed(value, follower) : value)
      },
      reject: (error) => {
        this.#answered(batch)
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

  /** Follows the calls that have no reply now, but not those that begin later. Each `count` falls until `ended` resolves. */
  running(): { readonly count: number; ended: Promise<void> }[] {
    if (this.#batch.count > 0) {
      this.#earlierBatches.add(this.#batch)
      this.#batch = { count: 0 }
    }

    return [...this.#earlierBatches].map((batch) => ({
      get count() {
        return batch.count
      },
      ended: (batch.ended ??= Promise.withResolvers()).promise,
    }))
  }

  /** Makes the open streams fail, and those that open later. */
  endStreams(error: Error): void {
    this.#streamError = error
    for (const fail of this.#streams) fail(error)
  }

  #answered(batch: Batch): void {
    if (--batch.count > 0 || !batch.ended) return

    this.#earlierBatches.delete(batch)
    batch.ended.resolve()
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
    let failure: Error | undefined
    let rejectStep: ((error: Error) => void) | undefined
    const end = (): void => {
      if (this.#streams.delete(fail)) this.#ended(follower)
    }
    const fail = (reason: Error): void => {
      failure = reason
      rejectStep?.(reason)
      end()
      items.return?.().catch(() => {})
    }
    const nextItem = (): Promise<IteratorResult<unknown>> =>
      new Promise((resolve, reject) => {
        rejectStep = reject
        if (failure) reject(failure)
        else items.next().then(resolve, reject)
      })

    this.#streams.add(fail)
    if (this.#streamError) fail(this.#streamError)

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
        return trackStep(nextItem())
      },
      return: (value?: unknown) => trackStep(items.return?.(value) ?? Promise.resolve({ done: true, value })),
    }
    return { [Symbol.asyncIterator]: () => iterator }
  }
}
