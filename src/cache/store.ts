/** A cache server that nodes share. */
export interface SharedServer {
  /** `host:port/database`. */
  server: string
  isReady: boolean
  /** Why the server is not in use, with a fix if one is known. */
  problem?: string
}

/** A stored string and its remaining TTL. */
export interface StoredText {
  text: string
  ttlMs: number
}

/**
 * The storage backend of a cache. Methods never reject. While a store cannot reach its server, every read is a cache miss. If the store fails
 * to replace or remove a value, it never returns that stale value again.
 */
export interface Store {
  readonly kind: 'memory' | 'redis' | 'two-level'
  start(): Promise<void>
  stop(): Promise<void>
  read(address: string): Promise<StoredText | undefined> | StoredText | undefined
  write(address: string, text: string, ttlMs: number): Promise<void> | void
  remove(address: string): Promise<void> | void
  /** Removes every entry whose key begins with `prefix`, which must not contain glob characters. */
  removeAll(prefix: string): Promise<void> | void
  /** Returns the number and size of the entries held in this node's memory. */
  size(): { entries: number; bytes: number }
  /** Returns the backing server, if there is one. */
  server(): SharedServer | undefined
}
