import { createHash, createPrivateKey, generateKeyPairSync, type KeyObject, sign, X509Certificate } from 'node:crypto'
import { isIPv4 } from 'node:net'
import { assert } from '../../base/assert.ts'
import { toHex, utf8 } from '../../base/binary/bytes.ts'
import { formatSpiffeId, type NodeIdentity } from '../../base/cluster/identity.ts'
import { type CrlUrl, crlUrlsOf } from './crl-url.ts'
import { COMMON_NAME, ECDSA_WITH_SHA256 } from './csr.ts'
import { DER, der, type DerElement, derInteger, readDer } from '../../base/binary/der.ts'
import { fromPem, toPem } from './pem.ts'
import type { CaMaterial, Validity } from './ca-material.ts'

/*
 * Node certificates and CRLs are encoded by hand, because the X.509 library takes 8 ms of CPU per certificate instead of 0.3 ms, and 7 s for a
 * CRL with 10,000 entries. All node certificates share one profile (RFC 5280 section 4.1), which the tests verify with openssl.
 */

export interface Leaf {
  publicKeyDer: Uint8Array
  identity: NodeIdentity
  dnsNames: readonly string[]
  /** IP addresses in the format that `canonicalAddress` returns. */
  ipAddresses: readonly string[]
  /** Hex, positive, 20 octets. */
  serial: string
  validity: Validity
  crlUrl: CrlUrl
}

/** A certificate revocation list (RFC 5280 section 5). */
export interface Crl {
  /** CRL number. Must be higher than that of every previous CRL. */
  number: number
  thisUpdateMs: number
  nextUpdateMs: number
  /** `reason` is a reason code from section 5.3.1. */
  revoked: readonly { serial: string; revokedAtMs: number; reason?: number | undefined }[]
}

/** Signs node certificates and revocation lists with the key of an issuing CA. */
export interface LeafSigner {
  /**
   * Signs a node's certificate: one SPIFFE URI SAN, the names and addresses given, serverAuth and clientAuth.
   * @returns PEM of the leaf alone
   */
  sign(leaf: Leaf): string
  /** Signs a revocation list. @returns DER */
  signCrl(crl: Crl): Uint8Array
}

/** Last arc of each certificate extension's OID. All are under 2.5.29. */
const EXTENSION = {
  subjectKeyIdentifier: 14,
  keyUsage: 15,
  crlNumber: 20,
  reasonCode: 21,
  subjectAltName: 17,
  basicConstraints: 19,
  nameConstraints: 30,
  crlDistributionPoints: 31,
  authorityKeyIdentifier: 35,
  extendedKeyUsage: 37,
} as const

/** Tags of GeneralName (RFC 5280 section 4.2.1.6) and other context-specific ones. */
const TAG = { dnsName: 0x82, uri: 0x86, ipAddress: 0x87, keyIdentifier: 0x80, context0: 0xa0 } as const

const ALGORITHM = der(DER.sequence, der(DER.oid, ECDSA_WITH_SHA256))
const CRL_VERSION_2 = derInteger(1)
const VERSION_3 = Uint8Array.of(DER.context0, 3, DER.integer, 1, 2)
/** RFC 5280 section 4.1.2.5. */
const NO_EXPIRY_MS = Date.UTC(9999, 11, 31, 23, 59, 59)
const TRUE = Uint8Array.of(DER.boolean, 1, 0xff)

/**
 * Extensions that are the same in every leaf certificate. They state that the certificate is not a CA, that its key is only for digital
 * signatures, and that it is valid for TLS servers and clients.
 */
const FIXED_EXTENSIONS = [
  extension(EXTENSION.basicConstraints, der(DER.sequence), { isCritical: true }),
  extension(EXTENSION.keyUsage, Uint8Array.of(DER.bitString, 2, 7, 0x80), { isCritical: true }),
  extension(EXTENSION.extendedKeyUsage, der(DER.sequence, keyPurpose(1), keyPurpose(2))),
]

/** @param issuing the issuing CA's P-256 key and certificate */
export function createLeafSigner(issuing: CaMaterial): LeafSigner {
  const key = createPrivateKey(issuing.keyPem)
  const certificate = new X509Certificate(issuing.certificatePem)
  const issuer = subjectOf(issuing.certificatePem)
  const issuerKeyId = keyIdOf(certificate.publicKey.export({ type: 'spki', format: 'der' }))
  const authority = extension(EXTENSION.authorityKeyIdentifier, der(DER.sequence, der(TAG.keyIdentifier, issuerKeyId)))
  return {
    sign({ publicKeyDer, identity, dnsNames, ipAddresses, serial, validity, crlUrl }) {
      const names = der(
        DER.sequence,
        der(TAG.uri, utf8(formatSpiffeId(identity))),
        ...dnsNames.map((name) => der(TAG.dnsName, ascii(name))),
        ...ipAddresses.map((address) => der(TAG.ipAddress, addressBytes(address))),
      )
      const extensions = [
        ...FIXED_EXTENSIONS,
        extension(EXTENSION.subjectAltName, names),
        extension(EXTENSION.subjectKeyIdentifier, der(DER.octetString, keyIdOf(publicKeyDer))),
        authority,
        ...(crlUrl === undefined
          ? []
          : [extension(EXTENSION.crlDistributionPoints, distributionPoints(crlUrlsOf(crlUrl, toHex(issuerKeyId))))]),
      ]
      const subject = der(DER.sequence, der(DER.oid, COMMON_NAME), der(DER.utf8String, utf8(identity.nodeId)))
      const certified = der(
        DER.sequence,
        VERSION_3,
        der(DER.integer, Buffer.from(serial, 'hex')),
        ALGORITHM,
        issuer,
        der(DER.sequence, time(validity.notBeforeMs), time(validity.notAfterMs)),
        der(DER.sequence, der(DER.set, subject)),
        publicKeyDer,
        der(DER.context3, der(DER.sequence, ...extensions)),
      )
      return toPem('CERTIFICATE', signContent(certified, key))
    },
    signCrl({ number, thisUpdateMs, nextUpdateMs, revoked }) {
      const entries = revoked.map(({ serial, revokedAtMs, reason }) =>
        der(
          DER.sequence,
          der(DER.integer, Buffer.from(serial, 'hex')),
          time(revokedAtMs),
          // The "unspecified" reason is expressed by omitting the extension (section 5.3.1).
          ...(reason ? [der(DER.sequence, extension(EXTENSION.reasonCode, derEnumerated(reason)))] : []),
        ),
      )
      const extensions = der(DER.sequence, authority, extension(EXTENSION.crlNumber, derInteger(number)))
      const list = der(
        DER.sequence,
        CRL_VERSION_2,
        ALGORITHM,
        issuer,
        time(thisUpdateMs),
        time(nextUpdateMs),
        // An empty list is omitted (section 5.1.2.6).
        ...(entries.length === 0 ? [] : [der(DER.sequence, ...entries)]),
        der(DER.context0, extensions),
      )
      return signContent(list, key)
    },
  }
}

/** Creates a key and a self-signed certificate for a server on this machine. It is not a CA, so trusting it grants nothing else. */
export function createLocalCertificate(
  title: string,
  { dnsNames, ipAddresses = [] }: { dnsNames: readonly string[]; ipAddresses?: readonly string[] },
): { key: string; cert: string } {
  const server = createParty(title)
  return { key: server.keyPem, cert: certifyLocally(server, server, serverExtensions(dnsNames, ipAddresses)) }
}

/** Creates a CA that can vouch only for `localhost` and the names below it. TLS clients refuse a certificate for `*.localhost`. */
export function createLocalhostAuthority(title: string): {
  cert: string
  issue(name: string): { key: string; cert: string }
} {
  const authority = createParty(title)
  const keyId = keyIdOf(authority.publicKeyDer)
  const permitted = der(TAG.context0, der(DER.sequence, der(TAG.dnsName, ascii('localhost'))))
  const cert = certifyLocally(authority, authority, [
    extension(EXTENSION.basicConstraints, der(DER.sequence, TRUE, derInteger(0)), { isCritical: true }),
    extension(EXTENSION.keyUsage, Uint8Array.of(DER.bitString, 2, 2, 0x04), { isCritical: true }),
    extension(EXTENSION.nameConstraints, der(DER.sequence, permitted), { isCritical: true }),
    extension(EXTENSION.subjectKeyIdentifier, der(DER.octetString, keyId)),
  ])

  const server = createParty(`Server of ${title}`)
  const issuer = extension(EXTENSION.authorityKeyIdentifier, der(DER.sequence, der(TAG.keyIdentifier, keyId)))
  const issue = (name: string) => ({
    key: server.keyPem,
    cert: certifyLocally(server, authority, [...serverExtensions([name], []), issuer]),
  })
  return { cert, issue }
}

/** The subject or the issuer of a local certificate. */
interface Party {
  name: Uint8Array
  privateKey: KeyObject
  keyPem: string
  publicKeyDer: Uint8Array
}

function createParty(title: string): Party {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const commonName = der(DER.sequence, der(DER.oid, COMMON_NAME), der(DER.utf8String, utf8(title)))
  return {
    name: der(DER.sequence, der(DER.set, commonName)),
    privateKey,
    keyPem: privateKey.export({ type: 'pkcs8', format: 'pem' }),
    publicKeyDer: publicKey.export({ type: 'spki', format: 'der' }),
  }
}

function serverExtensions(dnsNames: readonly string[], ipAddresses: readonly string[]): Uint8Array[] {
  const names = der(
    DER.sequence,
    ...dnsNames.map((dnsName) => der(TAG.dnsName, ascii(dnsName))),
    ...ipAddresses.map((address) => der(TAG.ipAddress, addressBytes(address))),
  )
  return [
    extension(EXTENSION.basicConstraints, der(DER.sequence), { isCritical: true }),
    extension(EXTENSION.extendedKeyUsage, der(DER.sequence, keyPurpose(1))),
    extension(EXTENSION.subjectAltName, names),
  ]
}

/** @returns PEM of a certificate that never expires */
function certifyLocally(subject: Party, issuer: Party, extensions: readonly Uint8Array[]): string {
  // Browsers refuse two certificates with the same issuer and serial number.
  const digest = createHash('sha256')
    .update(Buffer.concat([subject.publicKeyDer, ...extensions]))
    .digest()
  const certified = der(
    DER.sequence,
    VERSION_3,
    der(DER.integer, Uint8Array.of(1), digest.subarray(0, 15)),
    ALGORITHM,
    issuer.name,
    der(DER.sequence, time(0), time(NO_EXPIRY_MS)),
    subject.name,
    subject.publicKeyDer,
    der(DER.context3, der(DER.sequence, ...extensions)),
  )
  return toPem('CERTIFICATE', signContent(certified, issuer.privateKey))
}

/** Signs the content of a certificate or a CRL. */
function signContent(content: Uint8Array, key: KeyObject): Uint8Array {
  const signature = der(DER.bitString, Uint8Array.of(0), sign('sha256', content, key))
  return der(DER.sequence, content, ALGORITHM, signature)
}

function extension(arc: number, value: Uint8Array, { isCritical = false } = {}): Uint8Array {
  const id = Uint8Array.of(DER.oid, 3, 0x55, 0x1d, arc)
  return der(DER.sequence, id, ...(isCritical ? [TRUE] : []), der(DER.octetString, value))
}

/** Encodes a key purpose OID under 1.3.6.1.5.5.7.3: arc 1 is serverAuth and arc 2 is clientAuth. */
function keyPurpose(arc: number): Uint8Array {
  return der(DER.oid, Uint8Array.of(0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, arc))
}

function derEnumerated(value: number): Uint8Array {
  return Uint8Array.of(DER.enumerated, 1, value)
}

function distributionPoints(urls: readonly string[]): Uint8Array {
  const names = urls.map((url) => der(TAG.context0, der(TAG.context0, der(TAG.uri, ascii(url)))))
  return der(DER.sequence, ...names.map((name) => der(DER.sequence, name)))
}

/** Encodes a time: UTCTime up to 2049, GeneralizedTime after that (RFC 5280 section 4.1.2.5). */
function time(ms: number): Uint8Array {
  const digits = new Date(ms).toISOString().replace(/[-:T]|\.\d+/g, '')
  return digits < '2050' ? der(DER.utcTime, utf8(digits.slice(2))) : der(DER.generalizedTime, utf8(digits))
}

/** Returns the key identifier: SHA-256 of the SubjectPublicKeyInfo (RFC 7093 section 2, method 4). This is also the fingerprint shown to users. */
function keyIdOf(publicKeyDer: Uint8Array): Uint8Array {
  return createHash('sha256').update(publicKeyDer).digest()
}

/** Returns the raw encoded subject of one of our certificates, because an issuer name must match byte for byte. */
function subjectOf(certificatePem: string): Uint8Array {
  const bytes = fromPem('CERTIFICATE', certificatePem)
  assert(bytes, 'a stored CA must be valid PEM')
  const [certificate] = readDer(bytes)
  const [certified] = readDer((certificate as DerElement).contents)
  // Order of the elements: version, serial, algorithm, issuer, validity, subject.
  const subject = readDer((certified as DerElement).contents)[5]
  return (subject as DerElement).encoded
}

function ascii(text: string): Uint8Array {
  assert(/^[\x20-\x7e]+$/.test(text), 'names in certificates must be ASCII')
  return utf8(text)
}

/** Encodes an IP address as 4 or 16 octets in network order. */
function addressBytes(address: string): Uint8Array {
  if (isIPv4(address)) return Uint8Array.from(address.split('.'), Number)
  const [head = '', tail] = address.split('::')
  const groups = (text: string): string[] => (text === '' ? [] : text.split(':'))
  const front = groups(head)
  const back = groups(tail ?? '')
  const zeros = Array.from({ length: tail === undefined ? 0 : 8 - front.length - back.length }, () => '0')
  const all = [...front, ...zeros, ...back]
  assert(all.length === 8, `${address} must be a canonical IP address`)
  return Buffer.from(all.map((group) => group.padStart(4, '0')).join(''), 'hex')
}
