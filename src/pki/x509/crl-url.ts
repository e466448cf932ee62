/** Base URL of the CRLs, without the issuer parameter. Several coordinators each serve the same CRLs, so a leaf may name several URLs. */
export type CrlUrl = string | readonly string[] | undefined

/**
 * Returns the CRL URLs of one CA. A URL must identify the CA, because a cluster has several: the root, and the issuing CAs from before and
 * after a rotation.
 * @param issuerId hex key identifier of the CA
 */
export function crlUrlsOf(crlUrl: NonNullable<CrlUrl>, issuerId: string): string[] {
  return [crlUrl].flat().map((base) => `${base}?issuer=${issuerId}`)
}
