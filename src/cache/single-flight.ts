import { SharedTask } from '../base/async/shared-task.ts'

type Compute = (signal: AbortSignal, isCurrent: () => boolean) => Promise<string | undefined>

interface Flight {
  task?: SharedTask<string | undefined>
}

/**
 * Lets concurrent callers with the same cache key share one computation, which prevents a cache stampede. The computation is aborted once
 * every caller has given up.
 */
export class SingleFlight {
  readonly #flights = new Map<string, Flight>()

  /**
   * Joins the computation for this cache key, or starts a new one.
   * @param compute receives the computation's abort signal and `isCurrent`. Once the key is invalidated, `isCurrent` returns false, and the
   * result must not be stored because it may be stale.
   * @throws the error from `compute`, or the abort reason of `signal`
   */
  async join(address: string, compute: Compute, signal?: AbortSignal): Promise<string | undefined> {
    signal?.throwIfAborted()
    return (this.#flights.get(address)?.task ?? this.#start(address, compute)).join(signal)
  }

  /** Makes later callers start a new computation. Callers that are already waiting still get the result of the old computation. */
  forget(address: string): void {
    this.#flights.delete(address)
  }

  forgetAll(prefix: string): void {
    for (const address of this.#flights.keys()) {
      if (address.startsWith(prefix)) this.#flights.delete(address)
    }
  }

  #start(address: string, compute: Compute): SharedTask<string | undefined> {
    const flight: Flight = {}
    const isCurrent = (): boolean => this.#flights.get(address) === flight
    const remove = (): void => {
      if (isCurrent()) this.#flights.delete(address)
    }
    this.#flights.set(address, flight)
    flight.task = new SharedTask((signal) => {
      signal.addEventListener('abort', remove, { once: true })
      return compute(signal, isCurrent).finally(remove)
    })
    return flight.task
  }
}
