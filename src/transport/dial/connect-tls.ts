import type { Duplex } from 'node:stream'
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls'
import { messageOf, TransportError } from '../../base/errors.ts'
import { parseHostPort } from '../host-port.ts'

/** The TLS options that differ between verified and unverified connections. */
export type TlsOptions = Pick<
  ConnectionOptions,
  'ca' | 'cert' | 'key' | 'minVersion' | 'secureContext' | 'rejectUnauthorized'
> & {
  /** Protocols to offer through ALPN. Default: `h2`. */
  protocols?: readonly string[]
  /** Server name for SNI. Default: the hostname in the address. */
  servername?: string
  /** A byte stream to use instead of a new TCP connection. The address then only describes the peer in errors. */
  stream?: Duplex | undefined
}

/**
 * Opens a TLS connection to `host:port`. Hostname verification is skipped because nodes are identified by the SPIFFE ID in their certificate,
 * which the caller must check.
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, or P2P_TRANSPORT_IDENTITY_MISMATCH if `rejectUnauthorized` is set and the certificate
 * does not chain to `ca`
 * @throws the signal's reason if aborted
 */
export function connectTls(
  address: string,
  { protocols = ['h2'], stream, ...options }: TlsOptions,
  signal: AbortSignal,
): Promise<TLSSocket> {
  const target = stream ? { socket: stream } : parseHostPort(address)
  if (!target) return Promise.reject(unreachable(address, 'expected an address of the form host:port'))
  if (signal.aborted) return Promise.reject(signal.reason)
  return new Promise((resolve, reject) => {
    const socket = connect({
      ...options,
      ...target,
      ALPNProtocols: [...protocols],
      checkServerIdentity: () => undefined,
    })
    socket.setNoDelay(true)
    const onAbort = (): void => {
      socket.destroy()
      reject(signal.reason)
    }
    signal.addEventListener('abort', onAbort, { once: true })
    // This listener is never removed. Code that takes over the socket detects failures through the 'close' event.
    socket.on('error', (cause) => {
      signal.removeEventListener('abort', onAbort)
      reject(dialFailure(address, socket, cause))
    })
    socket.once('close', () => {
      signal.removeEventListener('abort', onAbort)
      reject(unreachable(address, 'the connection closed during the handshake'))
    })
    socket.once('secureConnect', () => {
      signal.removeEventListener('abort', onAbort)
      if (socket.alpnProtocol) resolve(socket)
      else {
        socket.destroy()
        reject(
          unreachable(address, `the server is not a P2P Core node (it does not support ${protocols.join(' or ')})`),
        )
      }
    })
  })
}

function dialFailure(address: string, socket: TLSSocket, cause: Error): TransportError {
  if (socket.authorizationError) {
    const message = `The certificate of ${address} is not trusted: ${messageOf(cause)}`
    return new TransportError('P2P_TRANSPORT_IDENTITY_MISMATCH', message, { address }, { cause })
  }
  return unreachable(address, messageOf(cause), cause)
}

export function unreachable(address: string, why: string, cause?: unknown): TransportError {
  return new TransportError('P2P_TRANSPORT_UNREACHABLE', `${address} cannot be reached: ${why}`, { address }, { cause })
}
