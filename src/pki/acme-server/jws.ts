import { createPublicKey, type KeyObject } from 'node:crypto'
import type { FlattenedJWSInput, JWK } from 'jose'
import { fromBase64Url } from '../../base/binary/bytes.ts'
import { AcmeProblem } from '../acme/problem.ts'

/** Signature algorithms accepted from accounts. Each applies to exactly one key type, which prevents algorithm confusion. */
const ALGORITHMS = ['ES256', 'ES384', 'EdDSA', 'RS256'] as const
/** MAC algorithms accepted for external account binding. The list covers every algorithm that ACME clients use. */
const BINDING_ALGORITHMS = ['HS256', 'HS384', 'HS512']
const BASE64URL = /^[\w-]*$/
const RSA_BITS_MIN = 2_048
const HEADER_CHARACTERS_MAX = 16_384

/** Loads the library lazily, because most coordinators never receive an ACME request. */
const jose = () => import('jose')

/** The protected header of a request (RFC 8555 section 6.2); not verified yet. */
export interface AcmeHeader {
  alg: string
  nonce: string | undefined
  url: string
  /** Exactly one of `jwk` and `kid` is set. */
  jwk: JWK | undefined
  kid: string | undefined
}

/**
 * Parses a request and its protected header without verifying the signature.
 * @throws {AcmeProblem} malformed, badSignatureAlgorithm
 */
export function readJws(value: unknown): { jws: FlattenedJWSInput; header: AcmeHeader } {
  const { protected: encoded, payload, signature, header: open } = asObject(value, 'The request')
  if (typeof encoded !== 'string' || typeof payload !== 'string' || typeof signature !== 'string') {
    throw new AcmeProblem(
      'malformed',
      'The request is not a flattened JWS: "protected", "payload" and "signature" must be strings',
    )
  }
  if (open !== undefined) throw new AcmeProblem('malformed', 'The JWS must not have an unprotected header')
  if (encoded.length > HEADER_CHARACTERS_MAX) throw new AcmeProblem('malformed', 'The protected header is too long')
  // Padding is not allowed either (RFC 8555 section 6.1).
  if (![encoded, payload, signature].every((text) => BASE64URL.test(text))) {
    throw new AcmeProblem('malformed', '"protected", "payload" and "signature" must be base64url without "=" padding')
  }
  const { alg, nonce, url, jwk, kid } = asObject(parsed(fromBase64Url(encoded)), 'The protected header')
  if (typeof alg !== 'string' || !(ALGORITHMS as readonly string[]).includes(alg)) {
    throw new AcmeProblem(
      'badSignatureAlgorithm',
      `Unsupported signature algorithm. Use one of ${ALGORITHMS.join(', ')}`,
      {
        algorithms: ALGORITHMS,
      },
    )
  }
  if (typeof url !== 'string') throw new AcmeProblem('malformed', 'The protected header is missing "url"')
  if ((jwk === undefined) === (kid === undefined) || (kid !== undefined && typeof kid !== 'string')) {
    throw new AcmeProblem('malformed', 'The protected header must contain exactly one of "jwk" and "kid"')
  }
  const key = jwk === undefined ? undefined : publicJwk(jwk)
  const header = {
    alg,
    nonce: typeof nonce === 'string' ? nonce : undefined,
    url,
    jwk: key,
    kid,
  }
  return { jws: { protected: encoded, payload, signature }, header }
}

/**
 * Verifies the signature and returns the payload, or undefined for the empty payload of a POST-as-GET (RFC 8555 section 6.3).
 * @throws {AcmeProblem} badPublicKey, unauthorized, malformed
 */
export async function verifiedPayload(
  jws: FlattenedJWSInput,
  jwk: JWK,
  algorithms: readonly string[] = ALGORITHMS,
): Promise<Record<string, unknown> | undefined> {
  const key = accountKey(jwk)
  let payload: Uint8Array
  try {
    const { flattenedVerify } = await jose()
    payload = (await flattenedVerify(jws, key, { algorithms: [...algorithms] })).payload
  } catch {
    // The error gives no details, because they would only help an attacker. A legitimate client has just one key and one signing algorithm.
    throw new AcmeProblem('unauthorized', 'Invalid signature: it does not match this request and the account key')
  }
  return payload.length === 0 ? undefined : asObject(parsed(payload), 'The payload')
}

/**
 * Verifies an external account binding (RFC 8555 section 7.3.4). The binding must contain the account key as its payload, name this URL, and
 * be signed with the credential's key.
 * @throws {AcmeProblem} unauthorized, malformed
 */
export async function checkBinding(
  value: unknown,
  expected: { url: string; accountThumbprint: string; hmacKey: Uint8Array },
): Promise<void> {
  const { protected: encoded, payload, signature } = asObject(value, 'externalAccountBinding')
  const refusalError = bindingRefused()
  if (typeof encoded !== 'string' || typeof payload !== 'string' || typeof signature !== 'string') throw refusalError
  const { url, nonce } = asObject(parsed(fromBase64Url(encoded)), 'The protected header of "externalAccountBinding"')
  if (url !== expected.url || nonce !== undefined) throw refusalError
  let bound: Uint8Array
  try {
    const { flattenedVerify } = await jose()
    const jws = { protected: encoded, payload, signature }
    bound = (await flattenedVerify(jws, expected.hmacKey, { algorithms: BINDING_ALGORITHMS })).payload
  } catch {
    throw refusalError
  }
  const jwk = publicJwk(parsed(bound))
  if ((await thumbprintOf(jwk)) !== expected.accountThumbprint) throw refusalError
}

/** Returns the same error for an unknown credential and for a wrong key. */
export function bindingRefused(): AcmeProblem {
  return new AcmeProblem(
    'unauthorized',
    'The credential\'s kid or key is wrong, or the credential was revoked. Create a new one with "p2p acme create"',
  )
}

/** Returns the `kid` of an external account binding, which identifies the verification key. @throws {AcmeProblem} malformed */
export function bindingKid(value: unknown): string {
  const { protected: encoded } = asObject(value, 'externalAccountBinding')
  if (typeof encoded !== 'string' || encoded.length > HEADER_CHARACTERS_MAX) {
    throw new AcmeProblem('malformed', '"externalAccountBinding" is not a flattened JWS')
  }
  const { kid } = asObject(parsed(fromBase64Url(encoded)), 'The protected header of "externalAccountBinding"')
  if (typeof kid === 'string') return kid
  throw new AcmeProblem('malformed', 'The protected header of "externalAccountBinding" is missing "kid"')
}

/** Thumbprint of a key: RFC 7638, SHA-256, base64url. */
export async function thumbprintOf(jwk: JWK): Promise<string> {
  return (await jose()).calculateJwkThumbprint(jwk, 'sha256')
}

/** Converts a JWK to a key object, and checks that the key is strong enough for an account. @throws {AcmeProblem} badPublicKey */
export function accountKey(jwk: JWK): KeyObject {
  let key: KeyObject
  try {
    key = createPublicKey({ key: jwk, format: 'jwk' })
  } catch {
    throw new AcmeProblem('badPublicKey', 'The account key is not a valid public key')
  }
  const { modulusLength, publicExponent } = key.asymmetricKeyDetails ?? {}
  const isWeakRsa =
    key.asymmetricKeyType === 'rsa' && ((modulusLength ?? 0) < RSA_BITS_MIN || (publicExponent ?? 0n) < 65_537n)
  if (isWeakRsa)
    throw new AcmeProblem(
      'badPublicKey',
      `RSA keys must have at least ${RSA_BITS_MIN} bits and a public exponent of at least 65537`,
    )
  return key
}

/** Keeps only the public key fields and drops everything else the client sent. */
function publicJwk(value: unknown): JWK {
  const { kty, crv, x, y, n, e } = asObject(value, 'jwk')
  const members = Object.entries({ kty, crv, x, y, n, e }).filter(([, member]) => typeof member === 'string')
  if (typeof kty !== 'string' || kty === 'oct') throw new AcmeProblem('badPublicKey', '"jwk" is not a public key')
  return Object.fromEntries(members) as JWK
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)) as unknown
  } catch {
    throw new AcmeProblem('malformed', 'The signed content is not valid JSON')
  }
}

function asObject(value: unknown, what: string): Record<string, unknown> {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  throw new AcmeProblem('malformed', `${what} must be an object`)
}
