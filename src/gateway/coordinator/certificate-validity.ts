import { X509Certificate } from 'node:crypto'
import { HOSTS_MAX } from '../contract/gateway-admin.ts'

interface Validity {
  beganMs: number
  endsMs: number
}

/**
 * Cache of validity periods, keyed by the certificate's PEM text. They are looked up every few seconds, and parsing a certificate takes 0.1
 * ms.
 */
const known = new Map<string, Validity>()

/** Returns a certificate's validity period in Unix milliseconds. @param chainPem leaf certificate first */
export function validityOf(chainPem: string): Validity {
  let lifetime = known.get(chainPem)
  if (!lifetime) {
    const { validFromDate, validToDate } = new X509Certificate(chainPem)
    lifetime = { beganMs: validFromDate.getTime(), endsMs: validToDate.getTime() }
    if (known.size >= 2 * HOSTS_MAX) known.clear()
    known.set(chainPem, lifetime)
  }
  return lifetime
}
