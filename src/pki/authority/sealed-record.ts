import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto'
import { fromBase64Url, toBase64Url, utf8 } from '../../base/binary/bytes.ts'
import { recordOf, tryParseJson } from '../../base/json/parse-json.ts'
import type { IssuedCertificate } from '../contract/enrolment.ts'
import type { BanRecord } from './bans.ts'

/** Stored record of an issued certificate. */
export interface IssuedRecord extends IssuedCertificate {
  key_fingerprint: string
  /** Key identifier of the issuing CA; absent in records from before the first rotation. */
  issuer?: string
  /** Serial of the certificate that this one renewed. */
  renews?: string
}

/* Records that workers store in case the coordinator is restored from a backup (docs/adr/0019-kept-revocations.md). */

export type RevokedRecord = IssuedRecord & { revoked_at_ms: number; issuer: string }

/** The kinds of record that can be sealed (authenticated with an HMAC). Each kind has its own key, so one kind cannot be passed off as another. */
interface SealedKinds {
  'revoked certificates': RevokedRecord
  bans: BanRecord & { issuer: string }
}

/**
 * Seals records by adding an HMAC. The HMAC keys are derived from the issuing CA keys, so a coordinator restored from a backup can still
 * verify the records.
 */
export class RecordSeals {
  readonly #issuingKey: (issuerId: string) => string | undefined
  readonly #keys = new Map<string, Uint8Array>()

  /** @param issuingKey returns the PEM private key of an issuing CA */
  constructor(issuingKey: (issuerId: string) => string | undefined) {
    this.#issuingKey = issuingKey
  }

  /** @returns the base64url JSON record and its base64url HMAC-SHA256, joined by a dot; undefined if the issuing CA's key is unavailable */
  seal<Kind extends keyof SealedKinds>(kind: Kind, record: SealedKinds[Kind]): string | undefined {
    const key = this.#key(kind, record.issuer)
    const text = toBase64Url(utf8(JSON.stringify(record)))
    return key && `${text}.${toBase64Url(macOf(text, key))}`
  }

  /**
   * Verifies and parses a record. @returns undefined unless the HMAC is valid for this kind of record and for one of this coordinator's CA
   * keys
   */
  open<Kind extends keyof SealedKinds>(kind: Kind, sealed: string): SealedKinds[Kind] | undefined {
    const [text = '', mac = ''] = sealed.split('.')
    const record = parse(text)
    const key = record && this.#key(kind, record.issuer)
    if (!key) return undefined
    const expected = macOf(text, key)
    const provided = fromBase64Url(mac)
    const isGenuine = provided.length === expected.length && timingSafeEqual(provided, expected)
    return isGenuine ? (record as SealedKinds[Kind]) : undefined
  }

  #key(kind: keyof SealedKinds, issuerId: string): Uint8Array | undefined {
    const name = `${kind} ${issuerId}`
    const known = this.#keys.get(name)
    if (known) return known
    const issuingKeyPem = this.#issuingKey(issuerId)
    if (issuingKeyPem === undefined) return undefined
    const key = new Uint8Array(hkdfSync('sha256', issuingKeyPem, '', `p2p-core ${kind} v1`, 32))
    this.#keys.set(name, key)
    return key
  }
}

function macOf(text: string, key: Uint8Array): Uint8Array {
  return createHmac('sha256', key).update(text).digest()
}

/** Parses an unverified record. Until the record has been verified, only its `issuer` field may be used. */
function parse(text: string): { issuer: string } | undefined {
  const record = tryParseJson(new TextDecoder().decode(fromBase64Url(text)))
  return typeof recordOf(record).issuer === 'string' ? (record as RevokedRecord) : undefined
}
