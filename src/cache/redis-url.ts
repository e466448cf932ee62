import { CacheError } from '../base/errors.ts'
import { redisUrlProblem } from '../base/net/redis-url.ts'

const FORM = 'redis[s]://[[user]:password@]host[:port][/database]'

/**
 * Validates a `redis_url`.
 * @returns `host:port/database` without credentials, for logs
 * @throws {CacheError} P2P_CACHE_URL_INVALID; the message never includes the URL, which may contain a password
 */
export function describeRedisUrl(redisUrl: string): string {
  const problem = redisUrlProblem(redisUrl)
  if (problem !== undefined) {
    throw new CacheError('P2P_CACHE_URL_INVALID', `Invalid redis_url: ${problem}. Expected ${FORM}.`)
  }
  const url = new URL(redisUrl)
  return `${url.hostname}:${url.port || 6379}/${url.pathname.slice(1) || 0}`
}
