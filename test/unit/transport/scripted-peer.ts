import { once } from 'node:events'
import type { ClientHttp2Stream } from 'node:http2'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import type { TlsMaterial } from '../../../src/base/secrets/credentials.ts'
import type { PeersNeeds } from '../../../src/transport/index.ts'
import { openHttp2, openTls } from './nodes.ts'

/* A scripted peer that follows docs/internals/transport.md. It reads only when the test asks it to. */

export const VERSION_1_PATH = '/p2p/v1/channel'

interface Asking {
  dial?: string
  maxVersion?: 'TLSv1.2' | 'TLSv1.3'
}

interface Answer<Stream extends Duplex> {
  status: number
  detail?: string
  stream: Stream
}

export function dialId(count: number): string {
  return `0123456789abcdef.${count}`
}

/** Restricts a transport to protocol version 1, as in an earlier release. */
export function withVersion1Only(transport: PeersNeeds['transport']): PeersNeeds['transport'] {
  return { protocol: () => {}, stream: (...registration) => transport.stream(...registration), accept: () => {} }
}

export async function requestVersion1(
  { port }: { port: number },
  material: TlsMaterial | undefined,
  { dial = dialId(1), maxVersion = 'TLSv1.3' }: Asking = {},
): Promise<Answer<ClientHttp2Stream>> {
  const session = await openHttp2(port, { maxVersion, material })
  const headers = { ':method': 'POST', ':path': VERSION_1_PATH, 'p2p-protocol': '1', 'p2p-dial': dial }
  const stream = session.request(headers, { endStream: false })
  stream.on('error', () => {})
  const [{ ':status': status }] = (await once(stream, 'response')) as [{ ':status': number }]
  return { ...(status !== 200 && ((await json(stream)) as object)), status, stream }
}

export async function requestVersion2(
  { port }: { port: number },
  material: TlsMaterial | undefined,
  { dial = dialId(1), maxVersion = 'TLSv1.3' }: Asking = {},
): Promise<Answer<TLSSocket>> {
  const stream = await openTls(port, { ALPNProtocols: ['p2p/2'], maxVersion, material })
  stream.write(`${JSON.stringify({ dial })}\n`)
  const [line] = (await once(stream, 'data')) as [Buffer]
  return { ...JSON.parse(line.toString()), stream: stream.pause() }
}
