import { LRUCache } from 'lru-cache'
import { RpcError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import { RateLimiter } from '../../transport/index.ts'

/** Number of failed attempts allowed without a delay, to tolerate typos. */
const FREE_FAILURES = 4
/** From the fifth failure on, the delay is 1 s, 2 s, 4 s and so on, up to this maximum. */
const DELAY_MS_MAX = 60_000
/** The failure count resets after this long without a failure. */
const RESET_MS = 15 * 60_000
const KEYS_MAX = 10_000

/**
 * Limit on sign-in attempts per source address, across all user names. It is high enough for a whole office that shares one address, but too
 * low for an attacker to work through a list of names.
 */
const SOURCE_LIMIT = { perMinute: 30, burst: 30 } as const

interface Failures {
  count: number
  lastMs: number
}

/**
 * Throttles password guessing before any hashing is done. Each combination of user name and source address has its own delay. An attacker
 * therefore delays only their own attempts, and the real user can still sign in from elsewhere. Accounts are never locked.
 */
export class SignInThrottle {
  readonly #clock: Clock
  readonly #sources: RateLimiter
  // Uses `maxSize` because `max` would preallocate memory for all entries.
  readonly #failures = new LRUCache<string, Failures>({ maxSize: KEYS_MAX, sizeCalculation: () => 1 })

  constructor(clock: Clock) {
    this.#clock = clock
    this.#sources = new RateLimiter({ clock }, SOURCE_LIMIT)
  }

  /**
   * Counts the attempt as a failure up front, so that concurrent attempts cannot all slip through.
   * @returns a function to call if the attempt succeeds
   * @throws {RpcError} P2P_RPC_RATE_LIMITED, with `retry_after_s`
   */
  begin(name: string, source: string): () => void {
    const verdict = this.#sources.take(source)
    if (!verdict.ok) throw tooMany(verdict.retryAfterMs)
    return this.count(`${source} ${name}`)
  }

  /** Works like `begin`, but for any other secret that could be guessed. Attempts are counted under the given key. */
  count(key: string): () => void {
    const nowMs = this.#clock.nowMs()
    const known = this.#failures.get(key)
    const count = known && nowMs - known.lastMs < RESET_MS ? known.count : 0
    const waitMs = known ? known.lastMs + delayMs(count) - nowMs : 0
    if (waitMs > 0) throw tooMany(waitMs)
    this.#failures.set(key, { count: count + 1, lastMs: nowMs })
    return () => this.#failures.delete(key)
  }
}

/** Returns the delay before the next attempt after this many failures. */
function delayMs(failures: number): number {
  return failures < FREE_FAILURES + 1 ? 0 : Math.min(DELAY_MS_MAX, 1_000 * 2 ** (failures - FREE_FAILURES - 1))
}

function tooMany(retryAfterMs: number): RpcError {
  const retryAfterS = Math.ceil(retryAfterMs / 1_000)
  return new RpcError(
    'P2P_RPC_RATE_LIMITED',
    `Too many sign-in attempts for this name from this address. Try again in ${retryAfterS} s`,
    { retry_after_s: retryAfterS },
  )
}
