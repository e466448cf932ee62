import { codeOf } from '../../base/errors.ts'
import type { PlainHandler } from '../../transport/index.ts'

const FORM = /^[0-9a-f]{64}$/

/** Serves `GET /internal/crl` without TLS. This is the CRL distribution point named in our certificates (RFC 5280 section 8). */
export function plainRevocationList(ca: { crl(issuer?: string): Promise<Uint8Array | undefined> }): PlainHandler {
  return async (query) => {
    const issuer = query.get('issuer') ?? undefined
    if (issuer !== undefined && !FORM.test(issuer)) return { status: 404 }
    try {
      const body = await ca.crl(issuer)
      return body ? { status: 200, headers: { 'content-type': 'application/pkix-crl' }, body } : { status: 503 }
    } catch (error) {
      if (codeOf(error) === 'P2P_PKI_REQUEST_UNKNOWN') return { status: 404 }
      throw error
    }
  }
}
