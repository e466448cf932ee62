import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type ClientHttp2Stream, createServer, type ServerHttp2Stream } from 'node:http2'
import { type AddressInfo, connect } from 'node:net'
import { test } from 'node:test'
import { TUNNEL_WINDOW_BYTES } from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { connectTunnels } from '../../../src/gateway/tunnel/upgrade-to-tunnels.ts'
import { until } from '../../support/until.ts'

/** Together they hold about 300 MB. */
const STALLED_READERS = 1_500

test('visitors who stop reading do not keep others from the same node', async (t) => {
  const block = Buffer.alloc(TUNNEL_WINDOW_BYTES)
  const server = createServer({ maxSessionMemory: 1_000 })
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => {}).respond()
    stream.write(block)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = connectTunnels(connect((server.address() as AddressInfo).port, '127.0.0.1'))
  t.after(() => {
    session.destroy()
    server.close()
  })

  const tunnels: ClientHttp2Stream[] = []
  for (let count = 0; count < STALLED_READERS; count++) {
    const tunnel = session.request({ ':method': 'POST' }).on('error', () => {})
    await once(tunnel, 'response', { signal: t.signal })
    await until(() => tunnel.destroyed || tunnel.readableLength > 0)
    tunnels.push(tunnel)
  }
  assert.equal(tunnels.filter(({ destroyed }) => destroyed).length, 0)
})
