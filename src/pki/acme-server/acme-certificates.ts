import { createHash, createPublicKey, X509Certificate } from 'node:crypto'
import type { JWK } from 'jose'
import type { AcmeResult } from '../contract/acme.ts'
import { fromBase64Url, toHex } from '../../base/binary/bytes.ts'
import { HOUR_MS, isoSecond } from '../../base/time.ts'
import { identifierKey, namesText } from '../acme/identifier.ts'
import { provedKeys } from '../acme/order.ts'
import { AcmeProblem } from '../acme/problem.ts'
import type { AcmeAccountRecord, AcmeCertificate } from './acme-records.ts'
import { type AcmeContext, json, type SignedRequest } from './acme-context.ts'

const SERIAL = /^[0-9a-f]{40}$/
/** Accepted revocation reason codes (RFC 5280 section 5.3.1). Code 7 is unused, and 8 is removeFromCRL. */
const REASONS = [0, 1, 2, 3, 4, 5, 6, 9, 10]
/** How long a client should wait before polling again, in seconds (RFC 9773 section 4.3). */
const RETRY_AFTER_S = 6 * 3_600

/** Handles certificate downloads, revocations (RFC 8555 sections 7.4.2, 7.6) and requests for renewal information (RFC 9773). */
export class AcmeCertificates {
  readonly #context: AcmeContext

  constructor(context: AcmeContext) {
    this.#context = context
  }

  async download(account: AcmeAccountRecord, { segments }: SignedRequest): Promise<AcmeResult> {
    const certificate = await this.#certificate(segments[1])
    if (certificate?.accountId !== account.id) {
      throw new AcmeProblem('malformed', 'Certificate not found for this account', { status: 404 })
    }
    const { chainPem } = certificate
    return { status: 200, headers: {}, contentType: 'application/pem-certificate-chain', body: chainPem }
  }

  async revokeByAccount(account: AcmeAccountRecord, request: SignedRequest): Promise<AcmeResult> {
    const certificate = await this.#certificateInRequest(request)
    if (certificate.accountId === account.id || (await this.#isAuthorizedFor(account, certificate))) {
      return this.#revoke(certificate, request)
    }
    const names = namesText(certificate.identifiers)
    throw new AcmeProblem(
      'unauthorized',
      `The certificate was issued to another account. To revoke it from this account, first place an order that proves control of ${names}`,
    )
  }

  /** Whether the account holds authorizations for all names of the certificate. */
  async #isAuthorizedFor(account: AcmeAccountRecord, { identifiers }: AcmeCertificate): Promise<boolean> {
    const { records, clock } = this.#context
    const orders = (await records.orders()).filter(({ accountId }) => accountId === account.id)
    const proved = new Set(orders.flatMap((order) => provedKeys(order, clock.wallMs())))
    return identifiers.every((identifier) => proved.has(identifierKey(identifier)))
  }

  /** Revokes a certificate when the request is signed with the certificate's own private key. */
  async revokeByOwnKey(request: SignedRequest, jwk: JWK): Promise<AcmeResult> {
    const certificate = await this.#certificateInRequest(request)
    if (hasFingerprint(jwk, certificate.keyFingerprint)) return this.#revoke(certificate, request)
    throw new AcmeProblem('unauthorized', "The request was not signed with the certificate's key")
  }

  async renewalInfo(certificateId: string): Promise<AcmeResult> {
    const serial = certificateSerial(certificateId)
    const certificate = serial === undefined ? undefined : await this.#certificate(serial)
    if (!certificate)
      throw new AcmeProblem('malformed', 'The certificate was not issued by this server', { status: 404 })
    const { notBeforeMs, notAfterMs } = certificate
    const lifetimeMs = notAfterMs - notBeforeMs
    const { ca } = this.#context
    const isOutdated = ca.revocations.isRevoked(certificate.serial) || !ca.isOfCurrentCa(certificate.serial)
    // A renewal window in the past means "renew immediately" (RFC 9773 section 4.2). Otherwise the client should renew after two thirds of the
    // lifetime, as nodes do.
    const [startMs, endMs] = isOutdated
      ? [notBeforeMs - HOUR_MS, notBeforeMs]
      : [notBeforeMs + (lifetimeMs * 2) / 3, notBeforeMs + (lifetimeMs * 17) / 24]
    const window = { start: isoSecond(startMs), end: isoSecond(endMs) }
    return json(200, { suggestedWindow: window }, { 'retry-after': String(RETRY_AFTER_S) })
  }

  async #revoke({ serial }: AcmeCertificate, { payload }: SignedRequest): Promise<AcmeResult> {
    const reason = REASONS.find((one) => one === payload?.reason)
    if (reason === undefined && payload?.reason !== undefined) {
      throw new AcmeProblem(
        'badRevocationReason',
        `"reason" must be one of ${REASONS.join(', ')} (RFC 5280 section 5.3.1)`,
      )
    }
    if (!(await this.#context.ca.revokeSerial(serial, reason))) {
      throw new AcmeProblem('alreadyRevoked', 'The certificate has already been revoked')
    }
    return { status: 200, headers: {} }
  }

  /** @throws {AcmeProblem} malformed */
  async #certificateInRequest({ payload, onKnown }: SignedRequest): Promise<AcmeCertificate> {
    if (typeof payload?.certificate !== 'string') {
      throw new AcmeProblem('malformed', 'Missing "certificate" field: expected base64url-encoded DER')
    }
    const der = fromBase64Url(payload.certificate)
    const found = await this.#certificate(serialOf(der))
    // Compare byte for byte, because a certificate from another CA may have the same serial as one of ours.
    const isOurs = found && Buffer.from(new X509Certificate(found.chainPem).raw).equals(Buffer.from(der))
    if (isOurs) {
      onKnown({ names: namesText(found.identifiers) })
      return found
    }
    throw new AcmeProblem('malformed', 'The certificate was not issued by this server', { status: 404 })
  }

  async #certificate(serial: string | undefined): Promise<AcmeCertificate | undefined> {
    return serial !== undefined && SERIAL.test(serial) ? this.#context.records.certificate(serial) : undefined
  }
}

/** Extracts the serial from a certificate ID (RFC 9773 section 4.1): the base64url key identifier and serial, joined by a dot. */
export function certificateSerial(certificateId: string): string | undefined {
  const serial = certificateId.split('.')[1]
  return serial === undefined ? undefined : toHex(fromBase64Url(serial)).replace(/^00(?=[89a-f])/, '')
}

/** Whether the key has this fingerprint (SHA-256 of its SubjectPublicKeyInfo, hex). */
export function hasFingerprint(jwk: JWK, fingerprint: string): boolean {
  const der = createPublicKey({ key: jwk, format: 'jwk' }).export({ type: 'spki', format: 'der' })
  return createHash('sha256').update(der).digest('hex') === fingerprint
}

function serialOf(der: Uint8Array): string | undefined {
  try {
    return new X509Certificate(der).serialNumber.toLowerCase()
  } catch {
    return undefined
  }
}
