import { isIP } from 'node:net'
import type { Clock } from '../../base/time.ts'
import { addressPrefix, RateLimiter } from '../../transport/index.ts'
import { rangesOf } from '../address-ranges.ts'
import { formatHost } from '../host-name.ts'
import type { AppliedClientRules } from '../host-table.ts'
import { FORBIDDEN } from './refusals.ts'
import type { GatewayRefusal } from './response-page.ts'

/** The token buckets of all hosts together. A client whose bucket is evicted starts again with a full one. */
const BUCKETS_MAX = 50_000

const PERIODS_PER_MINUTE = { s: 60, m: 1, h: 1 / 60 }

export interface ClientRefusal extends GatewayRefusal {
  /** For the access log. */
  reason: string
}

const DENIED: ClientRefusal = { ...FORBIDDEN, reason: 'denied address' }

/** Enforces deny lists and rate limits. The buckets outlive the plan, so that a deploy refills none. */
export class ClientCheck {
  readonly #limiter: RateLimiter

  constructor(needs: { clock: Clock }) {
    // Each request brings the rate of its host.
    this.#limiter = new RateLimiter(needs, { perMinute: 0, burst: 0, keysMax: BUCKETS_MAX })
  }

  /** Counts a request against its limits. @returns undefined if it may proceed */
  refusalOf(rules: readonly AppliedClientRules[], address: string): ClientRefusal | undefined {
    if (isDenied(rules, address)) return DENIED

    for (const { host, rateLimit } of rules) {
      if (rateLimit === undefined) continue

      const burst = Number.parseInt(rateLimit, 10)
      const perMinute = burst * PERIODS_PER_MINUTE[rateLimit.at(-1) as keyof typeof PERIODS_PER_MINUTE]
      const verdict = this.#limiter.take(`${formatHost(host)} ${rateLimit} ${clientKey(address)}`, { perMinute, burst })
      if (!verdict.ok) return tooManyRequests(rateLimit, verdict.retryAfterMs)
    }
    return undefined
  }
}

export function isDenied(rules: readonly AppliedClientRules[], address: string): boolean {
  return rules.some(({ deny }) => deny !== undefined && rangesOf(deny).check(address))
}

/** Returns what counts as one client. A trusted proxy may report any text instead of an address. */
export function clientKey(address: string): string {
  return isIP(address) === 0 ? 'unknown' : addressPrefix(address)
}

function tooManyRequests(rateLimit: string, retryAfterMs: number): ClientRefusal {
  return {
    status: 429,
    title: 'Too many requests',
    text: 'Your address has sent too many requests. Please try again later.',
    headers: { 'retry-after': String(Math.ceil(retryAfterMs / 1_000)) },
    reason: `rate limit of ${rateLimit}`,
  }
}
