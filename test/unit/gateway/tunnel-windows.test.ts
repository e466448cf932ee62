import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import {
  CONNECTION_MEMORY_MB,
  CONNECTION_WINDOW_BYTES,
  TUNNEL_WINDOW_BYTES,
  TUNNEL_WINDOW_BYTES_MAX,
} from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { TunnelWindows, UNREAD_BYTES_MAX } from '../../../src/gateway/tunnel/tunnel-windows.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'

const FRAME_BYTES = 16 * 1024
const BLOCK = Buffer.alloc(TUNNEL_WINDOW_BYTES_MAX)

/** Starts a real session on which the test decides how long each ping takes, as a link would. */
async function startLink(t: TestContext, pathMs: number) {
  const server = createServer({ maxSessionMemory: 1_000 })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const session = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, {
    maxSessionMemory: CONNECTION_MEMORY_MB,
    settings: { initialWindowSize: TUNNEL_WINDOW_BYTES },
  })
  t.after(() => {
    session.destroy()
    server.close()
  })
  await once(session, 'localSettings')
  session.setLocalWindowSize(CONNECTION_WINDOW_BYTES)
  const clock = new ManualClock()
  let reply: (error: null) => void = () => {}
  const windows = new TunnelWindows(session, clock, { ping: (onReply) => void (reply = onReply ?? reply) })
  const open = async () => {
    const tunnel = session.request({ ':method': 'POST' }).on('error', () => {})
    windows.add(tunnel)
    const [source] = (await once(server, 'stream')) as [ServerHttp2Stream]
    source.on('error', () => {}).respond()
    return { tunnel, source }
  }
  const download = await open()
  let missing = 0
  download.tunnel.on('data', (chunk: Buffer) => (missing -= chunk.length))
  const isIncomplete = (): boolean => missing > 0
  const windowBytes = (): number => session.localSettings.initialWindowSize ?? 0
  /** Each round delivers the given bytes while a ping is in flight. @returns the resulting window */
  const run = async (
    rounds: number,
    round: (windowBytes: number) => { bytes: number; ms: number },
  ): Promise<number> => {
    for (let left = rounds; left > 0; left--) {
      const { bytes, ms } = round(windowBytes())
      missing = Math.floor(bytes)
      download.source.write(BLOCK.subarray(0, missing))
      while (isIncomplete()) await once(download.tunnel, 'data')
      clock.advance(ms)
      reply(null)
      await until(() => !session.pendingSettingsAck)
      clock.advance(1_000 - ms)
    }
    return windowBytes()
  }
  await run(1, () => ({ bytes: 4_096, ms: pathMs }))
  /** The sender keeps half of the window in flight. */
  const transfer = (rounds: number, bytesPerMs: number, delayMs = pathMs): Promise<number> =>
    run(rounds, (window) => ({ bytes: window / 2, ms: Math.min(999, Math.max(delayMs, window / 2 / bytesPerMs)) }))
  /** Delivers one frame, which causes a ping. Its reply arrives before any more data. */
  const sendFrame = async (): Promise<void> => {
    reply(null)
    clock.advance(50)
    download.source.write(BLOCK.subarray(0, FRAME_BYTES))
    await once(download.tunnel, 'data')
    clock.advance(pathMs)
    reply(null)
    await until(() => !session.pendingSettingsAck)
  }
  return { session, open, transfer, sendFrame, windowBytes }
}

test('grows the window to what a long path holds, but not on a LAN', async (t) => {
  const far = await (await startLink(t, 150)).transfer(8, 10_000)
  assert.ok(far >= 2 * 150 * 10_000 && far < TUNNEL_WINDOW_BYTES_MAX, `${far} bytes`)
  const near = await (await startLink(t, 1)).transfer(8, 100_000)
  assert.ok(near > TUNNEL_WINDOW_BYTES && near <= 1024 * 1024, `${near} bytes`)
})

test('limits the window while pings wait behind data, and lifts the limit when they no longer do', async (t) => {
  const { transfer } = await startLink(t, 10)
  const slow = await transfer(6, 100)
  assert.ok(slow > 20_000 && slow < 30_000, `${slow} bytes should be a quarter of a second at 100 kB/s`)
  assert.ok((await transfer(6, 100_000)) > TUNNEL_WINDOW_BYTES)
})

test('widens a window of one frame, although no data can travel with a ping', async (t) => {
  const { transfer, sendFrame, windowBytes } = await startLink(t, 1)
  assert.equal(await transfer(6, 10), FRAME_BYTES)
  await sendFrame()
  assert.ok(windowBytes() > FRAME_BYTES)
})

test('does not mistake a path that has become longer for a queue', async (t) => {
  const { transfer } = await startLink(t, 1)
  assert.ok((await transfer(35, 2_000, 300)) >= 2 * 300 * 2_000)
})

test('bounds the memory of stalled readers, and widens the windows again when they are gone', async (t) => {
  const { session, open, transfer, windowBytes } = await startLink(t, 150)
  const wide = await transfer(8, Infinity)
  assert.ok(wide > TUNNEL_WINDOW_BYTES_MAX * 0.8)
  const stalled: Awaited<ReturnType<typeof open>>[] = []
  while (stalled.length < 40) stalled.push(await open())
  for (const { source } of stalled) source.write(BLOCK)
  await until(
    () => !session.pendingSettingsAck && stalled.every(({ tunnel }) => tunnel.readableLength >= windowBytes()),
  )
  const unread = stalled.reduce((sum, { tunnel }) => sum + tunnel.readableLength, 0)
  assert.ok(
    unread < UNREAD_BYTES_MAX + 2 * CONNECTION_WINDOW_BYTES + 40 * TUNNEL_WINDOW_BYTES,
    `${unread} bytes are unread`,
  )
  for (const { tunnel } of stalled) tunnel.destroy()
  assert.ok((await transfer(3, Infinity)) > TUNNEL_WINDOW_BYTES_MAX * 0.8)
})
