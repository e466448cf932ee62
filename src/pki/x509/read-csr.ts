import { createHash, createPublicKey, type KeyObject, verify } from 'node:crypto'
import { toHex } from '../../base/binary/bytes.ts'
import { messageOf, PkiError } from '../../base/errors.ts'
import { DER, type DerElement, readDer } from '../../base/binary/der.ts'
import { fromPem } from './pem.ts'

/*
 * CSRs are parsed by hand, because the X.509 library takes 5 ms of CPU per request instead of 0.3 ms, and a thousand machines may start at the
 * same time. Only the outer structure is parsed here; OpenSSL validates the key and the signature.
 */

export const CSR_PEM_CHARACTERS_MAX = 16 * 1024

/** A certificate request whose signature was verified. */
export interface CertificateSigningRequest {
  der: Uint8Array
  /** The requester's SubjectPublicKeyInfo, DER. */
  publicKeyDer: Uint8Array
  /** SHA-256 of `publicKeyDer`, lower-case hex. */
  keyFingerprint: string
}

/** ECDSA with SHA-256, SHA-384 and SHA-512 (RFC 5758 section 3.2), as contents of an AlgorithmIdentifier. */
const HASHES: ReadonlyMap<string, string> = new Map([
  ['06082a8648ce3d040302', 'sha256'],
  ['06082a8648ce3d040303', 'sha384'],
  ['06082a8648ce3d040304', 'sha512'],
])
const CURVES: ReadonlySet<string | undefined> = new Set(['prime256v1', 'secp384r1'])

/**
 * Checks a certificate request (RFC 2986 section 4): at most 16 KiB, well-formed, an EC key on P-256 or P-384, and signed with that key.
 * Names and extensions in it are ignored.
 * @throws {PkiError} P2P_PKI_CSR_REJECTED
 */
export function readCsr(pem: string): CertificateSigningRequest {
  if (pem.length > CSR_PEM_CHARACTERS_MAX)
    throw invalidCsrError(`it is longer than ${CSR_PEM_CHARACTERS_MAX} characters`)
  const der = fromPem('CERTIFICATE REQUEST', pem)
  if (!der) throw invalidCsrError('it is not a single PEM block labelled CERTIFICATE REQUEST')
  try {
    const [info, algorithm, signature] = childrenOf(onlyElement(readDer(der), DER.sequence), 3)
    const [version, , publicKeyInfo] = childrenOf(ofTag(info, DER.sequence), 4)
    if (toHex(version.encoded) !== '020100') throw invalidCsrError('its version is not supported')
    const key = readKey(ofTag(publicKeyInfo, DER.sequence).encoded)
    const hash = HASHES.get(toHex(ofTag(algorithm, DER.sequence).contents))
    if (hash === undefined) throw invalidCsrError('it is not signed with ECDSA using SHA-256, SHA-384 or SHA-512')
    const bits = ofTag(signature, DER.bitString).contents
    const isSigned = bits[0] === 0 && verify(hash, info.encoded, key, bits.subarray(1))
    if (!isSigned) throw invalidCsrError('its signature does not match its key')
    const publicKeyDer = new Uint8Array(publicKeyInfo.encoded)
    return { der, publicKeyDer, keyFingerprint: createHash('sha256').update(publicKeyDer).digest('hex') }
  } catch (error) {
    throw error instanceof PkiError ? error : invalidCsrError(messageOf(error))
  }
}

export function invalidCsrError(reason: string): PkiError {
  return new PkiError('P2P_PKI_CSR_REJECTED', `Certificate request rejected: ${reason}`)
}

function readKey(publicKeyInfo: Uint8Array): KeyObject {
  const key = createPublicKey({ key: Buffer.from(publicKeyInfo), format: 'der', type: 'spki' })
  const { namedCurve, modulusLength } = key.asymmetricKeyDetails ?? {}
  if (!CURVES.has(namedCurve)) {
    const shown = namedCurve ?? `${key.asymmetricKeyType} ${modulusLength ?? ''}`.trim()
    throw invalidCsrError(`its key is ${shown}; use an EC key on P-256 or P-384`)
  }
  // Keys are identified by the hash of their bytes, so only the canonical encoding is accepted.
  if (key.export({ type: 'spki', format: 'der' }).equals(publicKeyInfo)) return key
  throw invalidCsrError('its key is not canonically encoded')
}

function onlyElement(elements: readonly DerElement[], tag: number): DerElement {
  if (elements.length !== 1) throw new RangeError('it has leading or trailing data')
  return ofTag(elements[0] as DerElement, tag)
}

function ofTag(element: DerElement, tag: number): DerElement {
  if (element.tag !== tag) throw new RangeError('it is not a valid PKCS#10 structure')
  return element
}

/** Returns the children of an element. @throws {RangeError} unless there are exactly `count` */
function childrenOf<N extends 3 | 4>(parent: DerElement, count: N): N extends 3 ? Triple : Quadruple {
  const children = readDer(parent.contents)
  if (children.length !== count) throw new RangeError('it is not a valid PKCS#10 structure')
  return children as N extends 3 ? Triple : Quadruple
}

type Triple = [DerElement, DerElement, DerElement]
type Quadruple = [...Triple, DerElement]
