/** A value that can be cached: plain JSON. */
export type JsonValue = null | boolean | number | string | JsonValue[] | { [name: string]: JsonValue }

/** Maximum size of a cached value, as UTF-8 JSON. */
export const VALUE_BYTES_MAX = 1024 * 1024

export interface CacheStats {
  kind: 'memory' | 'redis' | 'two-level'
  hits: number
  misses: number
  /** Number of entries in this node's memory. */
  entries: number
  bytes: number
  /** Absent when no Redis is configured. */
  redis?: SharedServer
}

/** A cache server that nodes share. */
export interface SharedServer {
  /** `host:port/database`. */
  server: string
  isReady: boolean
  /** Why the server is not in use, with a fix if one is known. */
  problem?: string
}

/**
 * Stores values with a TTL. A value may be evicted before it expires. Keys are grouped in namespaces, and a namespace can be cleared as a whole.
 * Namespaces and keys may be any string. Values are copied in and out as JSON. While the shared cache server is unavailable, operations use this
 * node's memory instead of failing or waiting.
 */
export interface Cache {
  /** @returns undefined on a cache miss */
  get(namespace: string, key: string): Promise<JsonValue | undefined>
  /**
   * Stores the value for `ttlMs`. A value over 1 MiB is not stored, and the key's previous value is deleted.
   * @throws {TypeError} if the value cannot be serialised as JSON (a cycle or a bigint)
   */
  set(namespace: string, key: string, value: JsonValue, ttlMs: number): Promise<void>
  delete(namespace: string, key: string): Promise<void>
  /** Deletes every entry that was in the namespace when the call started. */
  clear(namespace: string): Promise<void>
  /**
   * Returns the cached value, or calls `compute` and caches its result for `ttlMs`. Concurrent calls on this node share one computation, whose
   * `signal` is aborted once all callers have given up. A failure is passed to every waiting caller. Failures and `undefined` are not cached.
   * @param signal aborts this caller's wait
   * @throws the error from `compute`, or the reason of `signal`
   */
  getOrCompute<T>(
    namespace: string,
    key: string,
    ttlMs: number,
    compute: (signal: AbortSignal) => Promise<T> | T,
    signal?: AbortSignal,
  ): Promise<T>
  stats(): CacheStats
}
