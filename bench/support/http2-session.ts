import { once } from 'node:events'
import { type ClientHttp2Session, connect } from 'node:http2'
import { connect as connectTls } from 'node:tls'
import type { TlsMaterial } from '../../src/base/secrets/credentials.ts'

/**
 * Opens an HTTP/2 session to a local port with a client certificate. Skips the hostname check, because the server's certificate has no IP
 * address.
 */
export async function openSession(port: number, material: TlsMaterial): Promise<ClientHttp2Session> {
  const socket = connectTls({
    host: '127.0.0.1',
    port,
    ALPNProtocols: ['h2'],
    cert: material.certificateChainPem,
    key: material.keyPem,
    ca: material.trustPem,
    checkServerIdentity: () => undefined,
  })
  const session = connect('https://127.0.0.1', { createConnection: () => socket })
  await once(session, 'connect')
  return session
}
