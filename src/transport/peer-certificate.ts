import type { X509Certificate } from 'node:crypto'
import { type NodeIdentity, onlyUriOf, parseGatewayId, parseSpiffeId } from '../base/cluster/identity.ts'

/**
 * Returns the node identity from a certificate's only URI SAN, a SPIFFE ID (X.509-SVID section 2). The chain must already be verified.
 * @returns undefined unless there is exactly one URI and it is a node ID
 */
export function nodeIdentityOf(certificate: X509Certificate): NodeIdentity | undefined {
  const uri = onlyUriOf(certificate.subjectAltName)
  return uri === undefined ? undefined : parseSpiffeId(uri)
}

/** Like {@link nodeIdentityOf}, but for a gateway certificate. */
export function gatewayOf(certificate: X509Certificate): Pick<NodeIdentity, 'cluster' | 'nodeId'> | undefined {
  const uri = onlyUriOf(certificate.subjectAltName)
  return uri === undefined ? undefined : parseGatewayId(uri)
}

/** Returns the serial number in lower-case hex, as {@link RevocationList} expects. */
export function serialOf(certificate: X509Certificate): string {
  return certificate.serialNumber.toLowerCase()
}

/** Returns the serial numbers to check for revocation: those of the certificate and of its issuing CA, as presented. */
export function serialsOf(certificate: X509Certificate | undefined): string[] {
  return [certificate, certificate?.issuerCertificate].flatMap((each) => (each ? [serialOf(each)] : []))
}
