import { once } from 'node:events'
import { connect } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { USE_PORTS } from '../../base/services/container-ports.ts'
import { requestRedirects, SSL_REQUEST } from '../../runtime/index.ts'

const PROBE_MS_MAX = 2_000

/**
 * Connects to a local PostgreSQL as an app would, through a redirect of its own, and asks for TLS. Never rejects.
 * @returns whether the server has proved that it holds the certificate
 */
export async function presentsCertificate(port: number, certificate: string): Promise<boolean> {
  // Each port has an address of its own, so that probes never share a redirect.
  const host = `127.251.${port >> 8}.${port & 0xff}`
  if (!(await requestRedirects([['redirect', USE_PORTS.first, { host, to: port }]]))) return false

  const signal = AbortSignal.timeout(PROBE_MS_MAX)
  const socket = connect({ host, port: USE_PORTS.first, signal }).on('error', () => {})
  try {
    socket.write(SSL_REQUEST)
    const [response] = (await once(socket, 'data', { signal })) as [Buffer]
    if (response.toString() !== 'S') throw new Error('the server has no TLS')

    const secured = connectTls({ socket, ca: certificate, host: '127.0.0.1' }).on('error', () => {})
    await once(secured, 'secureConnect', { signal })
    // The server logs nothing if a client closes properly before its first message.
    secured.resume().end()
    return true
  } catch {
    socket.destroy()
    return false
  }
}
