import { RpcError } from '../../base/errors.ts'

/**
 * Maximum number of password hashes computed at the same time. This leaves half of the thread pool free for disk I/O and uses at most 40 MB of
 * memory.
 */
const RUNNING_MAX = 2
const WAITING_MAX = 64
/** Maximum number of queued hashes per source, so that one client cannot fill the queue. */
const WAITING_PER_SOURCE_MAX = 8

/** Bounded queue for password hashing, which is slow and memory-intensive. */
export class HashQueue {
  #running = 0
  readonly #waiting: { source: string; start: () => void }[] = []

  /** @throws {RpcError} P2P_RPC_OVERLOADED if the queue is full, overall or for this source */
  async run<T>(source: string, work: () => Promise<T>): Promise<T> {
    if (this.#running >= RUNNING_MAX) await this.#turn(source)
    else this.#running++
    try {
      return await work()
    } finally {
      // Hand the slot directly to the next waiter.
      const next = this.#waiting.shift()
      if (next) next.start()
      else this.#running--
    }
  }

  #turn(source: string): Promise<void> {
    const own = this.#waiting.filter((other) => other.source === source).length
    if (own >= WAITING_PER_SOURCE_MAX || this.#waiting.length >= WAITING_MAX) {
      throw new RpcError('P2P_RPC_OVERLOADED', 'Too many sign-ins are in progress. Try again in 1 s', {
        retry_after_s: 1,
      })
    }
    return new Promise((start) => {
      this.#waiting.push({ source, start })
    })
  }
}
