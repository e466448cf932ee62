import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { z } from 'zod'
import type * as schemas from './api-schemas.ts'

/* Contract between the certificate authority, the HTTP API and the CLI. Wire types use their JSON field names. */

/** Maximum length of a revocation record, including its HMAC. A record for a node is about 500 characters. */
export const SEALED_LENGTH_MAX = 2_048
/**
 * After a restore from backup, the coordinator recovers revocation and ban records from its workers. This is the maximum number of records per
 * batch. Verifying a full batch takes 5 ms.
 */
export const RECALLED_MAX = 500

/** Facts about the connection on which a request arrived. No client can forge them. */
export interface EnrolmentConnection {
  /** The requester's own address, without port. */
  remoteAddress: string
  /** Returns 32 bytes of keying material. The value is unique to this TLS connection and the same on both ends. */
  exporter(): Uint8Array
  /**
   * DER client certificate, if presented. The handshake proved possession of its key, but nothing else has been checked and it may have
   * expired.
   */
  peerCertificateDer: Uint8Array | undefined
}

/**
 * Response of the public `GET /internal/ca-cert`. It must not be trusted until it has been verified with a join token, a fingerprint, or proof
 * of a shared key file.
 */
export type TrustResponse = z.infer<typeof schemas.TRUST>

/** Link from one root to the next (RFC 4210 section 4.4): a node that trusts the first can trust the second. */
export type RootSuccession = NonNullable<TrustResponse['succession']>[number]

/**
 * Phase of a rotation: `distributing` the new root, `renewing` node certificates under the new CA, `dropping` the old CA, or `done`. Rotating
 * only the issuing CA starts at `renewing`.
 */
export type CaRotationPhase = CaRotation['phase']

/** A node that is holding up a rotation. */
export type RotationLaggard = CaRotation['waiting_for'][number]

export type CaRotation = z.infer<typeof schemas.CA_ROTATION>

/** Rotation of the CA while the cluster runs; coordinator only. */
export interface CaRotationAdmin {
  /** The latest rotation, if there was one. */
  status(): CaRotation | undefined
  /** Starts a rotation. @throws {PkiError} P2P_PKI_ROTATION_RUNNING */
  begin(kind: 'root' | 'issuing'): Promise<CaRotation>
  /**
   * Continues without the nodes that are currently holding up the rotation. The coordinator itself is never skipped.
   * @throws {PkiError} P2P_PKI_ROTATION_WAITS if nodes are outstanding and `force` is not set; P2P_PKI_REQUEST_UNKNOWN if there is no rotation
   */
  finish(options: { force: boolean }): Promise<CaRotation>
}

/** Response of `POST /internal/cert-nonce`: a single-use nonce, bound to this connection's TLS exporter and valid for 60 s. */
export type NonceResponse = z.infer<typeof schemas.CERTIFICATE_NONCE>

/**
 * Proof that the requester may join. With `none`, the request needs manual approval. If the requester is renewing and presents a client
 * certificate, the certificate takes precedence over the proof.
 */
export type JoinProof = CertificateRequest['proof']

/** Body of `POST /internal/cert-request`. */
export type CertificateRequest = z.infer<typeof schemas.CERTIFICATE_REQUEST>

export type CertificateResponse = z.infer<(typeof schemas.CERTIFICATE_RESPONSES)[200 | 202]>

/** The coordinator's side of enrolment. Methods reject a request by throwing a PkiError whose code gives the reason. */
export interface Enrolment {
  trust(): TrustResponse
  nonce(clientNonce: string, connection: EnrolmentConnection): NonceResponse
  /** Handles a certificate request. A pending request is held open until `signal` aborts, so that an approval takes effect immediately. */
  request(
    request: CertificateRequest,
    connection: EnrolmentConnection,
    signal: AbortSignal,
  ): Promise<CertificateResponse>
  /**
   * Returns the DER-encoded CRL of the issuing CA with this hex key identifier. Defaults to the current issuing CA.
   * @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN if there is no such CA
   */
  crl(issuer?: string): Promise<Uint8Array>
  /**
   * Verifies the credential with which a new machine downloads P2P Core. The credential is derived from a join token, but the check does not
   * count as a use of the token.
   * @throws {PkiError} P2P_PKI_TOKEN_INVALID, P2P_PKI_TOKEN_EXPIRED, P2P_PKI_TOKEN_USED_UP
   */
  checkDownload(credential: string): Promise<void>
}

/** A node awaiting manual approval. */
export interface PendingNode extends z.infer<typeof schemas.PENDING_NODE> {
  /** Fingerprint of a different key that currently holds this node ID. Approval revokes that key's certificates. */
  replaces?: string
}

/** A node that may not join again by any means. */
export type NodeBan = z.infer<typeof schemas.NODE_BAN>

export type JoinTokenFacts = z.infer<typeof schemas.JOIN_TOKEN_FACTS>

export type IssuedCertificate = z.infer<typeof schemas.ISSUED_CERTIFICATE>

/** A change in the CA's records. */
export type TrustEvent =
  /** A certificate was issued, renewed or revoked. */
  | { type: 'certificate'; certificate: IssuedCertificate }
  /** A node requested to join and is awaiting approval. */
  | { type: 'request'; node: PendingNode }
  | { type: 'rotation'; rotation: CaRotationStep }

/** Phase that a rotation of the CA has reached. */
export interface CaRotationStep {
  kind: 'root' | 'issuing'
  phase: CaRotationPhase
  startedAtMs: number
  /** Nodes that the rotation skips. */
  leftBehind: readonly NodeId[]
}

export type CaDescription = TrustResponse & z.infer<typeof schemas.CA>

export interface RevokeOptions {
  /** Serial of the certificate in the node's own membership record. A restored coordinator may have no record of that certificate. */
  serialInUse?: string
  /** Whether the machine has permanently left the cluster. If the machine tries to come back, it gets an error saying that it was removed. */
  isRemoved?: boolean
}

/** Administration of nodes, tokens and the CA; coordinator only. */
export interface TrustAdmin {
  pending(): PendingNode[]
  /** Approves a pending node. If a fingerprint is given it must match, because approval applies to a key rather than a name. */
  approve(requestIdOrNodeId: string, fingerprint?: string): Promise<PendingNode>
  reject(requestIdOrNodeId: string): Promise<PendingNode>
  /** Creates a join token. @returns the token, `P2P1-<ca fingerprint>-<secret>`; the secret is never stored */
  createToken(options: {
    role: NodeRole
    uses: number
    ttlMs: number
  }): Promise<{ token: string; facts: JoinTokenFacts }>
  listTokens(): Promise<JoinTokenFacts[]>
  revokeToken(tokenId: string): Promise<void>
  describeCa(): Promise<CaDescription>
  /** Revokes every certificate of the node. @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN when none is known */
  revokeNode(nodeId: NodeId, options?: RevokeOptions): Promise<IssuedCertificate[]>
  bans(): NodeBan[]
  /** Bans the node ID, every key that was certified for that ID, and the given key. Then revokes the node's certificates. */
  banNode(nodeId: NodeId, options?: { fingerprint?: string; reason?: string }): Promise<NodeBan>
  /** Lifts a ban. The node can then rejoin in the same way as a revoked node. */
  unbanNode(nodeId: NodeId): Promise<NodeBan>
}

const GATEWAY_HOLDER = 'gateway:'
const HOST_HOLDER = 'host:'

/** Returns the holder name for a hostname's certificates. */
export function hostHolder(name: string): string {
  return HOST_HOLDER + name
}

export function isHostHolder(holder: string): boolean {
  return holder.startsWith(HOST_HOLDER)
}

/** Returns the holder name for a node's gateway certificates, as used in {@link IssuedCertificate.node_id}. */
export function gatewayHolder(nodeId: NodeId): string {
  return GATEWAY_HOLDER + nodeId
}

export function isGatewayHolder(holder: string): boolean {
  return holder.startsWith(GATEWAY_HOLDER)
}
