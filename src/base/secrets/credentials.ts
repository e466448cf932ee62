import type { NodeIdentity } from '../cluster/identity.ts'

/**
 * Label used to export 32 bytes of TLS keying material (RFC 8446 section 7.5, RFC 9266). These bytes bind a joining node's proof to one
 * connection.
 */
export const EXPORTER_LABEL = 'EXPORTER-p2p-core-join'

/** A node's TLS certificate, key and trusted roots, in PEM format. */
export interface TlsMaterial {
  /** The leaf certificate, then the issuing CA. The root is omitted (RFC 8446 section 4.4.2). */
  certificateChainPem: string
  keyPem: string
  /** One or more trusted roots. */
  trustPem: string
}

/** The node's current TLS material, which changes at every renewal. */
export interface Credentials {
  current(): TlsMaterial
  /** @returns a function that unregisters the listener */
  onChange(listener: () => void): () => void
}

/**
 * Serial numbers of revoked certificates, in lower-case hex, with only the leading zeros that DER requires. The list is checked on every
 * request, so lookups must be fast.
 */
export interface RevocationList {
  isRevoked(serialHex: string): boolean
  onChange(listener: () => void): () => void
}

/** Signs with the key of this node's certificate. */
export interface NodeSigner {
  sign(bytes: Uint8Array): Uint8Array
  /** Certificate chain, leaf first, without the root. */
  readonly certificateChainPem: string
}

export interface NodeVerifier {
  /**
   * Verifies a signature.
   * @param options.isFormerAllowed whether to accept a certificate that has since expired or been revoked; its issuer must still be valid
   * @returns the signer, or undefined if the signature or chain is invalid, expired or revoked
   */
  verify(
    bytes: Uint8Array,
    signature: Uint8Array,
    certificateChainPem: string,
    options?: { isFormerAllowed: boolean },
  ): NodeIdentity | undefined
}
