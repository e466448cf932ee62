import { Buffer } from 'node:buffer'
import { assert } from '../base/assert.ts'
import type { Component } from '../base/component.ts'
import { addressOf, namespacePrefix } from './address.ts'
import { SingleFlight } from './single-flight.ts'
import type { SharedServer, Store } from './store.ts'

/** A value that can be cached: plain JSON. */
export type JsonValue = null | boolean | number | string | JsonValue[] | { [name: string]: JsonValue }

/** Maximum size of a cached value, as UTF-8 JSON. */
export const VALUE_BYTES_MAX = 1024 * 1024

export interface CacheStats {
  kind: Store['kind']
  hits: number
  misses: number
  /** Number of entries in this node's memory. */
  entries: number
  bytes: number
  /** Absent when no Redis is configured. */
  redis?: SharedServer
}

/**
 * Stores values with a TTL. A value may be evicted before it expires. Keys are grouped in namespaces, and a namespace can be cleared as a whole.
 * Namespaces and keys may be any string. Values are copied in and out as JSON. While the shared cache server is unavailable, operations use this
 * node's memory instead of failing or waiting.
 */
export class Cache implements Component {
  readonly name = 'cache'
  readonly #store: Store
  readonly #flights = new SingleFlight()
  #hits = 0
  #misses = 0

  constructor(store: Store) {
    this.#store = store
  }

  start(_signal?: AbortSignal): Promise<void> {
    return this.#store.start()
  }

  stop(): Promise<void> {
    return this.#store.stop()
  }

  /** @returns undefined on a cache miss */
  async get(namespace: string, key: string): Promise<JsonValue | undefined> {
    const text = await this.#read(addressOf(namespace, key))
    return text === undefined ? undefined : (JSON.parse(text) as JsonValue)
  }

  /**
   * Stores the value for `ttlMs`. A value over 1 MiB is not stored, and the key's previous value is deleted.
   * @throws {TypeError} if the value cannot be serialised as JSON (a cycle or a bigint)
   */
  async set(namespace: string, key: string, value: JsonValue, ttlMs: number): Promise<void> {
    const text = JSON.stringify(value)
    const address = addressOf(namespace, key)
    this.#flights.forget(address)
    await this.#write(address, text, ttlMs)
  }

  async delete(namespace: string, key: string): Promise<void> {
    const address = addressOf(namespace, key)
    this.#flights.forget(address)
    await this.#store.remove(address)
  }

  /** Deletes every entry that was in the namespace when the call started. */
  async clear(namespace: string): Promise<void> {
    const prefix = namespacePrefix(namespace)
    this.#flights.forgetAll(prefix)
    await this.#store.removeAll(prefix)
  }

  /**
   * Returns the cached value, or calls `compute` and caches its result for `ttlMs`. Concurrent calls on this node share one computation, whose
   * `signal` is aborted once all callers have given up. A failure is passed to every waiting caller. Failures and `undefined` are not cached.
   * @param signal aborts this caller's wait
   * @throws the error from `compute`, or the reason of `signal`
   */
  async getOrCompute<T>(
    namespace: string,
    key: string,
    ttlMs: number,
    compute: (signal: AbortSignal) => Promise<T> | T,
    signal?: AbortSignal,
  ): Promise<T> {
    const address = addressOf(namespace, key)
    const text = await this.#flights.join(
      address,
      async (flightSignal, isCurrent) => {
        const known = await this.#read(address)
        if (known !== undefined) return known
        const computed = JSON.stringify(await compute(flightSignal)) as string | undefined
        if (computed !== undefined && isCurrent()) await this.#write(address, computed, ttlMs)
        return computed
      },
      signal,
    )
    return (text === undefined ? undefined : JSON.parse(text)) as T
  }

  stats(): CacheStats {
    const redis = this.#store.server()
    const counts = { hits: this.#hits, misses: this.#misses, ...this.#store.size() }
    return { kind: this.#store.kind, ...counts, ...(redis && { redis }) }
  }

  async #read(address: string): Promise<string | undefined> {
    const stored = await this.#store.read(address)
    if (stored) this.#hits++
    else this.#misses++
    return stored?.text
  }

  async #write(address: string, text: string, ttlMs: number): Promise<void> {
    assert(ttlMs > 0 && Number.isFinite(ttlMs), `a cache TTL must be finite and above 0 ms, not ${ttlMs}`)
    if (Buffer.byteLength(text) > VALUE_BYTES_MAX) await this.#store.remove(address)
    else await this.#store.write(address, text, ttlMs)
  }
}
