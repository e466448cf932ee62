import { once } from 'node:events'
import type { Server } from 'node:net'
import { LISTEN_BACKLOG } from '../../base/net/listen-backlog.ts'
import { messageOf, TransportError } from '../../base/errors.ts'
import { formatHostPort } from '../host-port.ts'

/**
 * Resolves once the server is listening.
 * @throws {TransportError} P2P_TRANSPORT_PORT_TAKEN, P2P_TRANSPORT_LISTEN_FAILED
 */
export async function listen(server: Server, host: string, port: number): Promise<void> {
  try {
    const listening = once(server, 'listening')
    server.listen({ host, port, backlog: LISTEN_BACKLOG })
    await listening
  } catch (cause) {
    throw listenFailure(host, port, cause)
  }
}

function listenFailure(host: string, port: number, cause: unknown): TransportError {
  const code = cause instanceof Error && 'code' in cause ? cause.code : undefined
  if (code === 'EADDRINUSE') {
    const message = `Port ${port} on ${host} is already in use. Stop the process that is using it, or choose another port (--port).`
    return new TransportError('P2P_TRANSPORT_PORT_TAKEN', message, { host, port }, { cause })
  }
  const message = `Cannot listen on ${formatHostPort(host, port)}: ${suggestFix(code, host) ?? messageOf(cause)}`
  return new TransportError('P2P_TRANSPORT_LISTEN_FAILED', message, { host, port }, { cause })
}

function suggestFix(code: unknown, host: string): string | undefined {
  if (code === 'EACCES')
    return 'permission denied. Choose port 1024 or higher, or allow P2P Core to bind privileged ports.'
  if (code === 'EADDRNOTAVAIL' || code === 'ENOTFOUND')
    return `${host} is not an address of this machine. Set bind_address to a local address, or omit it to listen on all addresses.`
  return undefined
}
