import type { Logger } from '../base/logging/log.ts'
import type { Clock } from '../base/time.ts'
import { Cache } from './cache.ts'
import { MemoryStore } from './memory-store.ts'
import { RedisStore } from './redis-store.ts'
import { TwoLevelStore } from './two-level-store.ts'

export interface CacheNeeds {
  clock: Clock
  log: Logger
}

export interface CacheOptions {
  /** URL in the form `redis[s]://[[user]:password@]host[:port][/database]`. If undefined, values are kept only in memory. */
  redisUrl?: string
  /** Maximum number of entries in memory, 10,000 by default. */
  entriesMax?: number
  /** Maximum size of keys and JSON in memory, 32 MiB by default. */
  bytesMax?: number
}

const ENTRIES_MAX = 10_000
const BYTES_MAX = 32 * 1024 * 1024

/**
 * Creates the node's cache. Values are kept in memory. If `redisUrl` is set, the memory sits in front of a Redis server that all nodes share.
 * The cache starts and works even while Redis is unavailable.
 * @throws {CacheError} P2P_CACHE_URL_INVALID
 */
export function createCache(needs: CacheNeeds, options: CacheOptions): Cache {
  const { redisUrl, entriesMax = ENTRIES_MAX, bytesMax = BYTES_MAX } = options
  const memory = new MemoryStore(needs.clock, { entriesMax, bytesMax })
  if (redisUrl === undefined) return new Cache(memory)
  const log = needs.log.child('Cache')
  const redisNeeds = { clock: needs.clock, log }
  return new Cache(new TwoLevelStore(memory, (onInvalidate) => new RedisStore(redisNeeds, redisUrl, onInvalidate)))
}
