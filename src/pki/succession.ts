import { X509Certificate } from 'node:crypto'
import type { RootSuccession, TrustResponse } from './contract/enrolment.ts'
import { keyFingerprint } from './x509/certificate-facts.ts'
import { isIssuedBy } from './x509/chain.ts'
import { splitCertificates } from './x509/pem.ts'

/** Maximum number of past rotations that a node can miss and still catch up, not counting a rotation in progress. */
export const SUCCESSIONS_MAX = 8

/**
 * Returns the trusted roots, plus every later root that they have certified directly or indirectly (RFC 4210 section 4.4, "new with old"). A
 * cross-certificate in `steps` is ignored if it is malformed or was not signed by the root that it names.
 * @param trusted fingerprints of the trusted roots
 * @returns root fingerprints
 */
export function trustedAndSuccessors(trusted: Iterable<string>, steps: readonly RootSuccession[]): Set<string> {
  const known = new Set(trusted)
  const links = steps.slice(0, SUCCESSIONS_MAX + 1).flatMap((step) => read(step) ?? [])
  // Repeat until a pass adds no new root.
  for (let before = -1; before !== known.size; ) {
    before = known.size
    for (const { from, to } of links) if (known.has(from)) known.add(to)
  }
  return known
}

/**
 * Returns the PEM roots from a response that may be trusted, starting with the root that currently issues certificates. Returns an empty array
 * if that root cannot be trusted.
 */
export function trustableRoots(response: TrustResponse, trusted: Iterable<string>): string[] {
  const known = trustedAndSuccessors(trusted, response.succession ?? [])
  const roots = [response.ca_certificate, ...(response.trusted_roots ?? [])]
  const trustable = new Map<string, string>()
  for (const pem of roots.flatMap(splitCertificates)) {
    const fingerprint = fingerprintOf(pem)
    if (fingerprint !== undefined && known.has(fingerprint) && !trustable.has(fingerprint))
      trustable.set(fingerprint, pem)
  }
  const issuing = fingerprintOf(response.ca_certificate)
  return issuing !== undefined && trustable.has(issuing) ? [...trustable.values()] : []
}

/** Returns the fingerprints of the roots in a PEM bundle. */
export function rootFingerprints(trustPem: string): string[] {
  return splitCertificates(trustPem).flatMap((pem) => fingerprintOf(pem) ?? [])
}

function read({ root, link }: RootSuccession): { from: string; to: string } | undefined {
  try {
    const older = new X509Certificate(root)
    const certified = new X509Certificate(link)
    if (!older.ca || !certified.ca || !isIssuedBy(certified, older)) return undefined
    return { from: keyFingerprint(older.publicKey), to: keyFingerprint(certified.publicKey) }
  } catch {
    return undefined
  }
}

function fingerprintOf(pem: string): string | undefined {
  try {
    return keyFingerprint(new X509Certificate(pem).publicKey)
  } catch {
    return undefined
  }
}
