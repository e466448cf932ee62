import { isIPv4, isIPv6 } from 'node:net'
import { LRUCache } from 'lru-cache'
import type { Clock } from '../../base/time.ts'
import { ipv6Groups } from '../../base/net/ipv6-groups.ts'

export interface RateLimiterNeeds {
  clock: Clock
}

/** Limits of one class of requests. */
export interface RateLimiterOptions {
  /** Tokens refilled per minute. */
  perMinute: number
  /** Bucket capacity: the maximum number of requests in a burst. */
  burst: number
  /** Maximum number of callers tracked before the least recently seen is evicted. Default: 10,000 (about 1 MB). */
  keysMax?: number
}

export type RateVerdict = { ok: true } | { ok: false; retryAfterMs: number }

type Rate = Pick<RateLimiterOptions, 'perMinute' | 'burst'>

interface Bucket {
  tokens: number
  atMs: number
}

const KEYS_MAX = 10_000

/** Keeps one token bucket per caller. Each bucket holds up to `burst` tokens and refills at a steady rate. Each request takes one token. */
export class RateLimiter {
  readonly #clock: Clock
  readonly #rate: Rate
  readonly #buckets: LRUCache<string, Bucket>

  constructor(needs: RateLimiterNeeds, options: RateLimiterOptions) {
    this.#clock = needs.clock
    this.#rate = options
    // Use `maxSize` because `max` would allocate memory for all entries up front.
    this.#buckets = new LRUCache({ maxSize: options.keysMax ?? KEYS_MAX, sizeCalculation: () => 1 })
  }

  /**
   * Takes one token from the caller's bucket.
   * @param key the caller's identity, or {@link addressPrefix} if it is unauthenticated
   * @param rate replaces the limiter's own, so that callers with different rates can share its limit of keys
   */
  take(key: string, rate: Rate = this.#rate): RateVerdict {
    const tokensPerMs = rate.perMinute / 60_000
    const nowMs = this.#clock.nowMs()
    let bucket = this.#buckets.get(key)
    if (bucket) {
      bucket.tokens = Math.min(rate.burst, bucket.tokens + (nowMs - bucket.atMs) * tokensPerMs)
      bucket.atMs = nowMs
    } else {
      bucket = { tokens: rate.burst, atMs: nowMs }
      this.#buckets.set(key, bucket)
    }
    if (bucket.tokens < 1) return { ok: false, retryAfterMs: Math.ceil((1 - bucket.tokens) / tokensPerMs) }
    bucket.tokens -= 1
    return { ok: true }
  }
}

/**
 * Returns the rate limit key for unauthenticated clients: the IPv4 address, or the /64 prefix of an IPv6 address, since a customer is assigned
 * at least a /64 (RFC 6177 section 2). IPv4-mapped IPv6 addresses count as IPv4.
 */
export function addressPrefix(address: string): string {
  if (!address.includes(':')) return address

  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1]
  if (mapped !== undefined && isIPv4(mapped)) return mapped
  const plain = address.split('%', 1)[0] as string
  return isIPv6(plain) ? `${ipv6Groups(plain).slice(0, 4).join(':')}::/64` : address
}
