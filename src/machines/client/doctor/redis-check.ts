import { type DoctorFinding, ok, problem, skippedFinding } from './finding.ts'

/** Checks that the Redis server works as the shared cache, using the same credentials as the nodes. */
export async function checkRedis(redisUrl: string | undefined): Promise<DoctorFinding> {
  if (redisUrl === undefined) return skippedFinding('Redis', 'not configured; results are cached in memory')
  const { hostname, port } = new URL(redisUrl)
  const place = `${hostname}:${port || 6379}`
  const { probeRedis } = await import('../../../node/index.ts')
  const failure = await probeRedis(redisUrl)
  if (!failure) return ok('Redis', `${place} is reachable and writable`)
  const { reason, remedy } = failure
  if (remedy !== undefined)
    return problem('Redis', `${place} rejects commands that the cache needs (${reason})`, remedy)
  if (/^Unknown RESP|^ERR /.test(reason)) {
    return problem('Redis', `${place} responds but is not Redis 6 or later (${reason})`, 'correct redis_url')
  }
  return problem(
    'Redis',
    `${place} cannot be reached (${reason})`,
    'start Redis or correct redis_url (rediss:// for TLS, otherwise redis://). Until then, nodes use their in-memory cache',
  )
}
