import { DAY_MS } from '../../base/time.ts'

/** Certificates with at least this lifetime are renewed 30 days before expiry, as in version 2. That leaves time to notice and fix a problem. */
const LONG_LIFETIME_MS = 90 * DAY_MS
const LONG_MARGIN_MS = 30 * DAY_MS

/**
 * Returns when to renew a certificate, in Unix milliseconds. This is 30 days before expiry or, if the lifetime is shorter than 90 days, after
 * two thirds of the lifetime. Jitter brings the renewal forward by up to a tenth of the remaining time, so that nodes that joined together do
 * not renew together.
 * @param jitter random value in [0, 1)
 */
export function renewalTimeMs(validity: { notBeforeMs: number; notAfterMs: number }, jitter: number): number {
  const lifetimeMs = validity.notAfterMs - validity.notBeforeMs
  const marginMs = lifetimeMs >= LONG_LIFETIME_MS ? LONG_MARGIN_MS : lifetimeMs / 3
  return validity.notAfterMs - marginMs * (1 + jitter / 10)
}
