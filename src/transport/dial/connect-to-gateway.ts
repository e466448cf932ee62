import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import type { Credentials, RevocationList } from '../../base/secrets/credentials.ts'
import { TransportError } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import { connectTls } from './connect-tls.ts'
import { gatewayOf, serialsOf } from '../peer-certificate.ts'

/**
 * Connects to a node's gateway over TLS 1.3 and verifies its identity.
 * @param servername the SNI name, which selects the kind of connection at the gateway
 * @returns the socket and its certificate serials; the caller must close the socket if any of them is revoked
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, P2P_TRANSPORT_IDENTITY_MISMATCH
 */
export async function connectToGateway(
  address: string,
  expected: Pick<NodeIdentity, 'cluster' | 'nodeId'>,
  servername: string,
  trust: { credentials: Pick<Credentials, 'current'>; revocations: Pick<RevocationList, 'isRevoked'> },
  signal: AbortSignal,
): Promise<{ socket: TLSSocket; serials: string[] }> {
  const { trustPem: ca } = trust.credentials.current()
  const options = { ca, minVersion: 'TLSv1.3', rejectUnauthorized: true, protocols: ['http/1.1'], servername } as const
  const socket = await connectTls(address, options, signal)
  const certificate = socket.getPeerX509Certificate() as X509Certificate
  const gateway = gatewayOf(certificate)
  const serials = serialsOf(certificate)
  const isNeeded = gateway?.cluster === expected.cluster && gateway.nodeId === expected.nodeId
  if (isNeeded && !serials.some((serial) => trust.revocations.isRevoked(serial))) return { socket, serials }
  socket.destroy()
  const message = `The server at ${address} is not the gateway of ${expected.nodeId}`
  throw new TransportError('P2P_TRANSPORT_IDENTITY_MISMATCH', message, { address, expected: expected.nodeId })
}
