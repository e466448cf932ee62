import { hash, type KeyObject, X509Certificate } from 'node:crypto'
import { type NodeIdentity, parseSpiffeId } from '../../base/cluster/identity.ts'
import { canonicalAddress } from '../address.ts'

/** Fields that P2P Core reads from a certificate. */
export interface CertificateFacts {
  /** Lower-case hex. */
  serial: string
  /** The node that the certificate identifies. Undefined unless the certificate has exactly one URI SAN, which is a node's SPIFFE ID. */
  identity: NodeIdentity | undefined
  /** Unix milliseconds, inclusive. */
  notBeforeMs: number
  /** Unix milliseconds, inclusive. */
  notAfterMs: number
  /** SHA-256 of the SubjectPublicKeyInfo, lower-case hex. */
  keyFingerprint: string
  dnsNames: string[]
  ipAddresses: string[]
}

/**
 * Reads a certificate without checking whether it can be trusted.
 * @param certificate PEM (the first block counts) or DER
 * @throws when it is not a certificate
 */
export function readCertificate(certificate: string | Uint8Array): CertificateFacts {
  return certificateFacts(new X509Certificate(certificate))
}

/** Like {@link readCertificate}, but takes a certificate that is already parsed. */
export function certificateFacts(certificate: X509Certificate): CertificateFacts {
  const names = alternativeNames(certificate)
  const uris = names.get('URI') ?? []
  return {
    serial: certificate.serialNumber.toLowerCase(),
    identity: uris.length === 1 ? parseSpiffeId(uris[0] as string) : undefined,
    notBeforeMs: certificate.validFromDate.getTime(),
    notAfterMs: certificate.validToDate.getTime(),
    keyFingerprint: keyFingerprint(certificate.publicKey),
    dnsNames: names.get('DNS') ?? [],
    ipAddresses: (names.get('IP Address') ?? []).map((address) => canonicalAddress(address) ?? address),
  }
}

/** Returns the SHA-256 of a public key's SubjectPublicKeyInfo in lower-case hex. This is the fingerprint that users compare. */
export function keyFingerprint(publicKey: KeyObject): string {
  return hash('sha256', publicKey.export({ type: 'spki', format: 'der' }), 'hex')
}

/** The fingerprint by which a cluster's CA is recognised: SHA-256 of the root's SubjectPublicKeyInfo, lower-case hex. */
export function rootFingerprint(rootPem: string): string {
  return keyFingerprint(new X509Certificate(rootPem).publicKey)
}

/**
 * Parses the SANs. Node.js returns them as one string and quotes names that contain commas or similar characters (CVE-2021-44532). Our names
 * never need quoting, so a string that contains a quote is treated as empty.
 */
function alternativeNames(certificate: X509Certificate): Map<string, string[]> {
  const names = new Map<string, string[]>()
  const line = certificate.subjectAltName ?? ''
  if (line === '' || line.includes('"')) return names
  for (const part of line.split(', ')) {
    const colon = part.indexOf(':')
    const type = part.slice(0, colon)
    names.set(type, [...(names.get(type) ?? []), part.slice(colon + 1)])
  }
  return names
}
