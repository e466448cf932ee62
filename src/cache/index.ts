export { type Cache, type JsonValue, VALUE_BYTES_MAX } from './cache.ts'
export { probeRedis } from './redis-probe.ts'
export { createCache } from './create-cache.ts'
