import { connect } from 'node:net'
import { parseHostPort } from '../host-port.ts'

/**
 * Whether a node's port answers a plain HTTP request. The request and the response each fit in one small packet, whereas a TLS handshake needs
 * full-size packets in both directions. Never rejects.
 */
export function respondsToSmallRequest(address: string, signal: AbortSignal): Promise<boolean> {
  const target = parseHostPort(address)
  if (!target) return Promise.resolve(false)
  return new Promise((resolve) => {
    const socket = connect({ ...target, signal }).on('error', () => {})
    socket.once('close', () => resolve(false))
    socket.once('data', (bytes: Buffer) => {
      resolve(bytes.toString('latin1', 0, 5) === 'HTTP/')
      socket.destroy()
    })
    socket.write('HEAD / HTTP/1.0\r\n\r\n')
  })
}
