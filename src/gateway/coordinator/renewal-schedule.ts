import { backoffMs } from '../../base/async/backoff.ts'
import { codeOf, P2PError } from '../../base/errors.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../base/time.ts'
import { validityOf } from './certificate-validity.ts'

/** Backoff by kind of failure. */
const RETRY = {
  /** The name does not reach a gateway yet. The CA was not contacted. */
  probe: { minMs: 2_000, maxMs: HOUR_MS },
  outage: { minMs: 10_000, maxMs: HOUR_MS },
  /** Let's Encrypt allows five failed validations per name per hour; this backoff causes at most four. */
  refusal: { minMs: 10 * MINUTE_MS, maxMs: DAY_MS },
}
/** Minimum interval between retries. Retries become more frequent as a certificate nears its expiry. */
const URGENT_RETRY_MS = 15 * MINUTE_MS
/** Upper limit on a delay requested by the CA. The longest rate limits last a week. */
const RETRY_AFTER_MS_MAX = 7 * DAY_MS
/**
 * A certificate whose lifetime is shorter than this is renewed halfway through its lifetime. Other certificates are renewed after two thirds,
 * as Let's Encrypt recommends.
 */
const SHORT_LIFETIME_MS = 10 * DAY_MS
/** Renewal is scheduled no later than this fraction of a certificate's lifetime, so that it happens before the "overdue" alert fires. */
const RENEWAL_AT_MAX = 3 / 4
const EARLY_RENEWAL = { minMs: HOUR_MS, maxMs: DAY_MS }
const CHECK = { minMs: MINUTE_MS, defaultMs: 6 * HOUR_MS, maxMs: DAY_MS }

export type RenewalFailureKind = keyof typeof RETRY

/** The CA's suggested renewal window (RFC 9773), and when to check again. */
export interface RenewalInfo {
  startMs: number
  endMs: number
  retryAfterMs: number | undefined
}

/** Returns the renewal time to use when the CA provides no renewal information. */
export function defaultRenewalMs(chainPem: string): number {
  const { beganMs, endsMs } = validityOf(chainPem)
  const lifetimeMs = endsMs - beganMs
  return beganMs + lifetimeMs * (lifetimeMs < SHORT_LIFETIME_MS ? 1 / 2 : 2 / 3)
}

/**
 * Returns a renewal time based on the window that the CA suggests.
 * @param jitter position within the window, in [0, 1)
 */
export function suggestedRenewalMs(chainPem: string, { startMs, endMs }: RenewalInfo, jitter: number): number {
  const { beganMs, endsMs } = validityOf(chainPem)
  return Math.min(startMs + (endMs - startMs) * jitter, beganMs + (endsMs - beganMs) * RENEWAL_AT_MAX)
}

/** Time until renewal information is requested again. */
export function checkIntervalMs(info: RenewalInfo | undefined): number {
  return Math.min(Math.max(info?.retryAfterMs ?? CHECK.defaultMs, CHECK.minMs), CHECK.maxMs)
}

/**
 * Returns the earliest time for the next renewal. This prevents an endless loop of orders when a wrong clock or renewal window makes every new
 * certificate due immediately.
 */
export function earliestRenewalMs(chainPem: string, earlyRenewals: number, nowMs: number): number {
  if (earlyRenewals === 0) return nowMs
  const remainingMs = validityOf(chainPem).endsMs - nowMs
  return nowMs + Math.min(backoffMs(EARLY_RENEWAL, earlyRenewals), remainingMs > 0 ? remainingMs / 2 : Infinity)
}

export function failureKindOf(error: unknown): RenewalFailureKind {
  return codeOf(error) === 'P2P_PKI_BUSY' ? 'outage' : 'refusal'
}

/**
 * Delay before the next order; never shorter than the authority's `Retry-After`.
 * @param chainPem the certificate that is being served
 */
export function retryDelayMs(
  { kind, error, failures }: { kind: RenewalFailureKind; error: unknown; failures: number },
  chainPem: string | undefined,
  nowMs: number,
  jitter: number,
): number {
  const remainingMs = chainPem === undefined ? 0 : validityOf(chainPem).endsMs - nowMs
  const urgentMs = remainingMs > 0 ? Math.max(remainingMs / 4, URGENT_RETRY_MS) : Infinity
  const retryAfterMs = error instanceof P2PError ? Number(error.details.retryAfterMs ?? 0) : 0
  return Math.max(
    Math.min(backoffMs(RETRY[kind], failures, jitter), urgentMs),
    Math.min(retryAfterMs, RETRY_AFTER_MS_MAX),
  )
}
