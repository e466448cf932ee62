import { X509Certificate } from 'node:crypto'
import type { Credentials } from '../base/secrets/credentials.ts'

/**
 * Checks whether an issuing CA still chains to a trusted root. A handshake only uses the roots trusted at that time, so connections that stay
 * open when the roots change must be checked again.
 */
export class TrustedIssuers {
  readonly #credentials: Pick<Credentials, 'current'>
  #trustPem = ''
  #roots: X509Certificate[] = []
  readonly #known = new Map<string, boolean>()

  constructor(credentials: Pick<Credentials, 'current'>) {
    this.#credentials = credentials
  }

  /** The currently trusted roots, which new handshakes use. */
  get trustPem(): string {
    return this.#credentials.current().trustPem
  }

  /** @param verifiedUnder the roots used to verify the connection; the check is skipped if they are unchanged */
  isTrusted(issuer: X509Certificate | undefined, verifiedUnder: string): boolean {
    const { trustPem } = this
    if (trustPem === verifiedUnder) return true
    if (!issuer) return false
    if (trustPem !== this.#trustPem) this.#read(trustPem)
    const known = this.#known.get(issuer.fingerprint256)
    if (known !== undefined) return known
    const isTrusted = this.#roots.some((root) => issuer.checkIssued(root) && issuer.verify(root.publicKey))
    this.#known.set(issuer.fingerprint256, isTrusted)
    return isTrusted
  }

  #read(trustPem: string): void {
    const blocks = trustPem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
    this.#roots = blocks.map((block) => new X509Certificate(block))
    this.#known.clear()
    this.#trustPem = trustPem
  }
}
