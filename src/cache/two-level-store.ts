import type { MemoryStore } from './memory-store.ts'
import type { SharedServer, Store, StoredText } from './store.ts'

/** Maximum lifetime of a local entry, in case an invalidation is lost. */
const LOCAL_MS_MAX = 60_000

/** A store that can serve as the second level. */
export interface SharedStore extends Store {
  readonly isReady: boolean
}

/** Called when a key's value may have changed since it was read. If `address` (the key) is undefined, any value may have changed. */
export type OnInvalidate = (address: string | undefined) => void

/**
 * An in-memory cache in front of Redis. While Redis is available, memory holds only values that were read from Redis. Redis tracks
 * which node read which value and reports changes (server-assisted client-side caching), so a local entry is dropped when another node changes the
 * value. While Redis is unavailable, memory holds this node's existing entries and newly computed values.
 */
export class TwoLevelStore implements Store {
  readonly kind = 'two-level'
  readonly #memory: MemoryStore
  readonly #shared: SharedStore
  /** In-flight reads from Redis. If a key is invalidated during a read, the result may be stale and is not copied into memory. */
  readonly #reads = new Map<string, symbol>()

  constructor(memory: MemoryStore, createShared: (onInvalidate: OnInvalidate) => SharedStore) {
    this.#memory = memory
    this.#shared = createShared((address) => this.#invalidate(address))
  }

  start(): Promise<void> {
    return this.#shared.start()
  }

  async stop(): Promise<void> {
    await this.#shared.stop()
    await this.#memory.stop()
  }

  async read(address: string): Promise<StoredText | undefined> {
    const local = this.#memory.read(address)
    if (local || !this.#shared.isReady) return local
    const claim = Symbol(address)
    this.#reads.set(address, claim)
    const stored = await this.#shared.read(address)
    if (this.#reads.get(address) !== claim) return stored
    this.#reads.delete(address)
    if (stored) this.#memory.write(address, stored.text, Math.min(stored.ttlMs, LOCAL_MS_MAX))
    return stored
  }

  async write(address: string, text: string, ttlMs: number): Promise<void> {
    this.#invalidate(address)
    await this.#shared.write(address, text, ttlMs)
    if (!this.#shared.isReady) this.#memory.write(address, text, ttlMs)
  }

  async remove(address: string): Promise<void> {
    this.#invalidate(address)
    await this.#shared.remove(address)
  }

  async removeAll(prefix: string): Promise<void> {
    this.#memory.removeAll(prefix)
    this.#reads.clear()
    await this.#shared.removeAll(prefix)
  }

  size(): { entries: number; bytes: number } {
    return this.#memory.size()
  }

  server(): SharedServer | undefined {
    return this.#shared.server()
  }

  #invalidate(address: string | undefined): void {
    if (address === undefined) {
      this.#reads.clear()
      this.#memory.removeAll('')
    } else {
      this.#reads.delete(address)
      this.#memory.remove(address)
    }
  }
}
