import type { Socket } from 'node:net'
import type { SecureContext } from 'node:tls'

/** In PEM format. */
export interface TlsIdentity {
  key: string
  cert: string
}

/**
 * Looks at the first bytes that a client has sent, which the caller has read.
 * @returns the decrypted connection, or undefined if the client does not ask for TLS
 */
export type TlsAcceptor = (socket: Socket, first: Buffer) => Socket | undefined

/** PostgreSQL's SSLRequest message. */
export const SSL_REQUEST: Buffer = Buffer.from('0000000804d2162f', 'hex')
/** A TLS handshake record begins with this, as no message of PostgreSQL or Redis does. */
const HANDSHAKE = 0x16

/** Accepts TLS on behalf of PostgreSQL or Redis. It loads OpenSSL's bindings only for the first client that asks, to keep the shim small. */
export function createTlsAcceptor(identity: TlsIdentity): TlsAcceptor {
  let secureContext: SecureContext | undefined

  return (socket, first) => {
    if (first[0] === HANDSHAKE) socket.unshift(first)
    else if (first.equals(SSL_REQUEST)) socket.write('S')
    else return undefined

    const { createSecureContext, TLSSocket } = process.getBuiltinModule('node:tls')
    // Without `ca`, the context would load every public authority.
    secureContext ??= createSecureContext({ ...identity, ca: identity.cert })
    return new TLSSocket(socket, { isServer: true, secureContext, ALPNProtocols: ['postgresql'] }).on('error', () => {})
  }
}
