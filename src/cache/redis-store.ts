import { Buffer } from 'node:buffer'
import { messageOf } from '../base/errors.ts'
import { tryParseJson } from '../base/json/parse-json.ts'
import { ADDRESS_PREFIX } from './address.ts'
import { VALUE_BYTES_MAX } from './cache.ts'
import { isRefusal, type RedisClient } from './redis-client.ts'
import { redisRemedy } from './redis-remedy.ts'
import { RedisLink, type RedisLinkNeeds, type RunOnRedis } from './redis-link.ts'
import type { SharedServer, StoredText } from './store.ts'
import type { OnInvalidate, SharedStore } from './two-level-store.ts'

/** Maximum number of deletes to queue while Redis is unavailable. If the limit is exceeded, all P2P Core keys are deleted on reconnect. */
const PENDING_DELETES_MAX = 10_000
const REMOVED_AT_ONCE_MAX = 500

/**
 * A store in Redis, shared by all nodes. While Redis is unavailable, every read misses, and the key of each failed write or delete is queued
 * for deletion. Queued keys are deleted on reconnect, before any read. The queue is lost if the process exits, in which case the stale values
 * remain until they expire.
 */
export class RedisStore implements SharedStore {
  readonly kind = 'redis'
  readonly #link: RedisLink
  /** Keys and key prefixes that are queued for deletion. */
  readonly #pendingAddresses = new Set<string>()
  readonly #pendingPrefixes = new Set<string>()
  /** @throws {CacheError} P2P_CACHE_URL_INVALID */
  constructor(needs: RedisLinkNeeds, redisUrl: string, onInvalidate: OnInvalidate = () => {}) {
    this.#link = new RedisLink(needs, redisUrl, {
      onInvalidate,
      hasPendingDeletes: () => this.#pendingAddresses.size + this.#pendingPrefixes.size > 0,
      flushPendingDeletes: (run) => this.#runPendingDeletes(run),
    })
  }

  get isReady(): boolean {
    return this.#link.isReady
  }

  start(): Promise<void> {
    return this.#link.start()
  }

  stop(): Promise<void> {
    return this.#link.stop()
  }

  async read(address: string): Promise<StoredText | undefined> {
    try {
      return await this.#link.run((client) => readText(client, address))
    } catch {
      return undefined
    }
  }

  async write(address: string, text: string, ttlMs: number): Promise<void> {
    try {
      await this.#link.run((client) => this.#writeOrRemove(client, address, text, ttlMs))
    } catch {
      this.#queueDelete(this.#pendingAddresses, address)
    }
  }

  async remove(address: string): Promise<void> {
    try {
      await this.#link.run((client) => client.unlink(address))
    } catch {
      this.#queueDelete(this.#pendingAddresses, address)
    }
  }

  async removeAll(prefix: string): Promise<void> {
    try {
      await removeScanned(this.#link.run, prefix)
    } catch {
      this.#queueDelete(this.#pendingPrefixes, prefix)
    }
  }

  size(): { entries: number; bytes: number } {
    return { entries: 0, bytes: 0 }
  }

  server(): SharedServer {
    const { server, isReady, problem } = this.#link
    return { server, isReady, ...(problem !== undefined && { problem }) }
  }

  /** Writes the value, or deletes the key if Redis is full and rejects the write. A cache miss is better than a stale value. */
  async #writeOrRemove(client: RedisClient, address: string, text: string, ttlMs: number): Promise<void> {
    try {
      await client.set(address, text, { expiration: { type: 'PX', value: Math.ceil(ttlMs) } })
      this.#link.noteRefusal(undefined)
    } catch (error) {
      if (!(await isRefusal(error))) throw error
      await client.unlink(address)
      this.#link.noteRefusal(messageOf(error))
    }
  }

  #queueDelete(pendingDeletes: Set<string>, item: string): void {
    pendingDeletes.add(item)
    if (this.#pendingAddresses.size + this.#pendingPrefixes.size <= PENDING_DELETES_MAX) return
    this.#pendingAddresses.clear()
    this.#pendingPrefixes.clear()
    this.#pendingPrefixes.add(ADDRESS_PREFIX)
  }

  async #runPendingDeletes(run: RunOnRedis): Promise<void> {
    const addresses = [...this.#pendingAddresses].slice(0, REMOVED_AT_ONCE_MAX)
    await run((client) => unlinkAll(client, addresses))
    for (const address of addresses) this.#pendingAddresses.delete(address)
    for (const prefix of this.#pendingPrefixes) {
      await removeScanned(run, prefix)
      this.#pendingPrefixes.delete(prefix)
    }
  }
}

async function readText(client: RedisClient, address: string): Promise<StoredText | undefined> {
  try {
    const [text, ttlMs] = await Promise.all([client.get(address), client.pTTL(address)])
    // Every value that P2P Core writes has a TTL, so a value without a TTL belongs to another application.
    return text !== null && ttlMs > 0 && isValidJson(text) ? { text, ttlMs } : undefined
  } catch (error) {
    // A value of another type belongs to another application and counts as a cache miss. An error from an unusable server is rethrown.
    if ((await isRefusal(error)) && redisRemedy(messageOf(error)) === undefined) return undefined
    throw error
  }
}

/** Whether a string is valid JSON within the size limit. Other applications may also write to this Redis. */
function isValidJson(text: string): boolean {
  if (Buffer.byteLength(text) > VALUE_BYTES_MAX) return false
  return tryParseJson(text) !== undefined
}

/** Sends one command per key, because a Redis Cluster rejects commands that span slots, even with a single shard. */
async function unlinkAll(client: RedisClient, keys: readonly string[]): Promise<void> {
  await Promise.all(keys.map((key) => client.unlink(key)))
}

async function removeScanned(run: RunOnRedis, prefix: string): Promise<void> {
  let position = '0'
  do {
    const from = position
    const { cursor, keys } = await run((client) =>
      client.scan(from, { MATCH: `${prefix}*`, COUNT: REMOVED_AT_ONCE_MAX }),
    )
    await run((client) => unlinkAll(client, keys))
    position = cursor
  } while (position !== '0')
}
