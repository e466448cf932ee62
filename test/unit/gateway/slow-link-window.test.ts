import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { watchLinkRate } from '../../../src/gateway/tunnel/slow-link-window.ts'
import { ManualClock } from '../../support/manual-clock.ts'

test('limits the window while pings wait behind data, and lifts the limit when they no longer do', async (t) => {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  t.after(() => {
    session.destroy()
    server.close()
  })
  const download = session.request({ ':method': 'POST' }).resume()
  const [source] = (await once(server, 'stream')) as [ServerHttp2Stream]
  source.respond()
  const receive = async (bytes: number): Promise<void> => {
    source.write(Buffer.alloc(bytes))
    const expected = session.socket.bytesRead + bytes
    while (session.socket.bytesRead < expected) await once(download, 'data')
  }
  // The test decides when each reply arrives, as a slow link would.
  let reply = (): void => {}
  t.mock.method(session, 'ping', (onReply: (error: null) => void) => (reply = () => onReply(null)))
  const clock = new ManualClock()
  let limit = 0
  watchLinkRate(session, clock, (bytes) => (limit = bytes))
  reply()
  assert.equal(limit, Infinity)

  await receive(10_000)
  clock.advance(1_000)
  await receive(100_000)
  clock.advance(999)
  reply()
  assert.ok(limit > 20_000 && limit < 30_000, 'a quarter of a second at 100 kB/s')

  for (let i = 0; i < 7; i++) {
    await receive(10_000)
    clock.advance(1_000 - (clock.nowMs() % 1_000))
    reply()
  }
  assert.equal(limit, Infinity)
})
