import type { Duplex } from 'node:stream'
import { createServer, type TlsOptions, type TLSSocket } from 'node:tls'

/** Runs the server side of a TLS handshake on a byte stream. The stream is destroyed if the handshake fails. */
export function acceptStream(stream: Duplex, options: TlsOptions, onSecure: (socket: TLSSocket) => void): void {
  // A server of its own links the TLS socket to this stream. Node.js verifies client certificates only for sockets of a server.
  createServer(options, onSecure)
    .on('tlsClientError', (_error, socket) => socket.destroy())
    .emit('connection', stream)
}
