import type { X509Certificate } from 'node:crypto'
import type { Duplex } from 'node:stream'
import { createSecureContext, type SecureContext, type TLSSocket } from 'node:tls'
import type { Credentials, RevocationList, TlsMaterial } from '../../base/secrets/credentials.ts'
import { TransportError } from '../../base/errors.ts'
import { formatSpiffeId, type NodeId, type NodeIdentity } from '../../base/cluster/identity.ts'
import type { PeerChannel } from '../../base/cluster/peer.ts'
import { connectTls } from './connect-tls.ts'
import { plainAddress } from '../connection-facts.ts'
import { nodeIdentityOf, serialOf, serialsOf } from '../peer-certificate.ts'

/** A TLS connection to a node whose certificate has been checked. */
export interface PeerConnection {
  socket: TLSSocket
  peer: NodeIdentity
  serial: string
  /** The issuing CA's certificate, as presented by the peer. */
  issuer: X509Certificate | undefined
  /** Expiry of the peer's certificate in Unix milliseconds. */
  notAfterMs: number
  /** The root certificates used to verify the peer, as PEM. */
  verifiedUnder: string
  /** Address that was dialled. */
  address: string
  /** Address of the other end of the socket. */
  remoteAddress: string
  remotePort: number
  /** The channel that carries the connection. Undefined for a direct TCP connection. */
  via?: PeerChannel
}

/** The identity that the peer must have. */
export interface ExpectedPeer {
  cluster: string
  /** Undefined when any node of the cluster will do. */
  nodeId: NodeId | undefined
  /** The local node's ID, used to reject a connection to itself. Undefined allows such a connection. */
  self: NodeId | undefined
}

/**
 * Connects over mutual TLS 1.3 and verifies the peer. Its certificate must chain to a trusted root, must not be revoked, and must name the
 * expected cluster and node ID.
 * @param stream a byte stream to the peer's port, used instead of dialling `address`
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, P2P_TRANSPORT_IDENTITY_MISMATCH
 * @throws the signal's reason when it is aborted
 */
export async function connectToPeer(
  address: string,
  expected: ExpectedPeer,
  trust: { credentials: Pick<Credentials, 'current'>; revocations: Pick<RevocationList, 'isRevoked'> },
  signal: AbortSignal,
  protocols: readonly string[],
  stream?: Duplex,
): Promise<PeerConnection> {
  const material = trust.credentials.current()
  const socket = await connectTls(
    address,
    { secureContext: contextOf(material), rejectUnauthorized: true, protocols, stream },
    signal,
  )
  const certificate = socket.getPeerX509Certificate() as X509Certificate
  const peer = nodeIdentityOf(certificate)
  const serial = serialOf(certificate)
  const revoked = serialsOf(certificate).find((each) => trust.revocations.isRevoked(each))
  const what = revoked === serial ? 'its certificate' : 'its CA certificate'
  const rejection = revoked ? `${what} ${revoked} has been revoked` : identityMismatch(peer, expected)
  if (rejection === undefined) {
    const remoteAddress = plainAddress(socket.remoteAddress)
    const notAfterMs = certificate.validToDate.getTime()
    const verified = { issuer: certificate.issuerCertificate, notAfterMs, verifiedUnder: material.trustPem }
    const remotePort = socket.remotePort ?? 0
    return { socket, peer: peer as NodeIdentity, serial, ...verified, address, remoteAddress, remotePort }
  }
  socket.destroy()
  const message = `Cannot verify the node at ${address}: ${rejection}.`
  throw new TransportError('P2P_TRANSPORT_IDENTITY_MISMATCH', message, { address, expected: expected.nodeId })
}

/** Parsing the key and the certificates costs about as much as a handshake, so all dials with the same material share one context. */
const contexts = new WeakMap<TlsMaterial, SecureContext>()

function contextOf(material: TlsMaterial): SecureContext {
  const { certificateChainPem: cert, keyPem: key, trustPem: ca } = material
  const context = contexts.get(material) ?? createSecureContext({ cert, key, ca, minVersion: 'TLSv1.3' })
  contexts.set(material, context)
  return context
}

function identityMismatch(peer: NodeIdentity | undefined, expected: ExpectedPeer): string | undefined {
  if (!peer) return 'its certificate does not identify a node'
  if (peer.cluster !== expected.cluster)
    return `it is ${formatSpiffeId(peer)}, which is not in cluster ${expected.cluster}`
  if (peer.nodeId === expected.self) return 'the address belongs to this node'
  if (expected.nodeId !== undefined && peer.nodeId !== expected.nodeId)
    return `it is ${peer.nodeId}, not ${expected.nodeId}`
  return undefined
}
