import { StorageError } from '../../base/errors.ts'
import { QUEUED_BYTES_MAX, QUEUED_TRANSACTIONS_MAX } from '../vault/limits.ts'

/**
 * Runs transactions that share a key in the order of their calls, as the vault does. Requests on different connections can overtake each other,
 * which would leave an older value in etcd than in the leader's memory.
 */
export class WriteOrder {
  /** The last unfinished transaction that uses each key. */
  readonly #last = new Map<string, Promise<unknown>>()
  #count = 0
  #bytes = 0

  /** @throws {StorageError} P2P_STORAGE_OVERLOADED, or the error from `write` */
  async run<T>(keys: readonly string[], bytes: number, write: () => Promise<T>): Promise<T> {
    if (this.#count >= QUEUED_TRANSACTIONS_MAX || this.#bytes + bytes > QUEUED_BYTES_MAX) {
      throw new StorageError('P2P_STORAGE_OVERLOADED', 'Too many changes are waiting for etcd. Retry shortly')
    }
    const result = Promise.allSettled(keys.flatMap((key) => this.#last.get(key) ?? [])).then(write)
    for (const key of keys) this.#last.set(key, result)
    this.#count++
    this.#bytes += bytes
    try {
      return await result
    } finally {
      this.#count--
      this.#bytes -= bytes
      for (const key of keys) if (this.#last.get(key) === result) this.#last.delete(key)
    }
  }
}
