import { once } from 'node:events'
import type { TLSSocket } from 'node:tls'
import type { TlsMaterial } from '../../../src/base/secrets/credentials.ts'
import { openTls } from './nodes.ts'

/* A scripted peer that follows docs/internals/transport.md. It reads only when the test asks it to. */

interface Asking {
  dial?: string
  maxVersion?: 'TLSv1.2' | 'TLSv1.3'
}

interface Answer {
  status: number
  detail?: string
  stream: TLSSocket
}

export function dialId(count: number): string {
  return `0123456789abcdef.${count}`
}

export async function requestChannel(
  { port }: { port: number },
  material: TlsMaterial | undefined,
  { dial = dialId(1), maxVersion = 'TLSv1.3' }: Asking = {},
): Promise<Answer> {
  const stream = await openTls(port, { ALPNProtocols: ['p2p/2'], maxVersion, material })
  stream.write(`${JSON.stringify({ dial })}\n`)
  const [line] = (await once(stream, 'data')) as [Buffer]
  return { ...JSON.parse(line.toString()), stream: stream.pause() }
}
