/* A client's request and its cancellation can arrive in one read, for example after a machine was frozen. No HTTP/2 server may crash of it. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, constants } from 'node:http2'
import { Duplex, PassThrough } from 'node:stream'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { OpenTunnels } from '../../../src/gateway/tunnel/open-tunnels.ts'
import { DRAINING_PATH, TUNNEL_PATH } from '../../../src/gateway/tunnel/tunnel-protocol.ts'
import { TunnelServer, type TunnelServerNeeds } from '../../../src/gateway/tunnel/tunnel-server.ts'
import { serveForward } from '../../../src/gateway/uses/port-forward.ts'
import { takeConnections } from '../../../src/service/web/web-link.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'
import type { UpgradeHandler } from '../../../src/transport/index.ts'

const FRAME = { reset: 3, goAway: 7 }

function frame(type: number, streamId: number, ...words: number[]): Buffer {
  const bytes = Buffer.alloc(9 + 4 * words.length)
  bytes.writeUIntBE(4 * words.length, 0, 3)
  bytes.writeUInt8(type, 3)
  bytes.writeUInt32BE(streamId, 5)
  for (const [index, word] of words.entries()) bytes.writeUInt32BE(word, 9 + 4 * index)
  return bytes
}

const ENDINGS = {
  'cancels it': frame(FRAME.reset, 1, constants.NGHTTP2_CANCEL),
  'resets it without an error': frame(FRAME.reset, 1, constants.NGHTTP2_NO_ERROR),
  'resets it with an error': frame(FRAME.reset, 1, constants.NGHTTP2_INTERNAL_ERROR),
  'ends the connection': frame(FRAME.goAway, 0, 0, constants.NGHTTP2_INTERNAL_ERROR),
}

/** A connection that is not a socket, as through a relay. It keeps what is written to it. */
function connection(written: Buffer[] = []): Duplex {
  return new Duplex({
    read() {},
    write(chunk, _encoding, done) {
      written.push(chunk)
      done()
    },
  })
}

/** Returns what a real client sends to open its connection and its first stream. */
async function requestBytes(method: string, path: string): Promise<Buffer> {
  const written: Buffer[] = []
  const session = connect('http://node', { createConnection: () => connection(written) })
  const stream = session.request({ ':method': method, ':path': path }).on('error', () => {})
  while (!stream.sentHeaders || Buffer.concat(written).length <= 33) await nextTurn()
  await nextTurn()
  const bytes = Buffer.concat(written)
  session.destroy()
  return bytes
}

async function serveGateway(socket: Duplex): Promise<void> {
  let upgrade: UpgradeHandler | undefined
  const needs = {
    transport: { onUpgrade: (handler: UpgradeHandler) => (upgrade = handler), facts: () => ({ gateway: 'edge' }) },
    verifier: { verify: () => undefined },
    open: new OpenTunnels(),
    trust: { revocations: { onChange: () => () => {} } },
    clock: new SimulatedClock(),
    log: silentLogger,
  }
  await new TunnelServer(needs as unknown as TunnelServerNeeds, { cluster: 'shop', nodeId: 'a' }).start()
  upgrade?.({} as never, socket, Buffer.alloc(0))
}

const SERVERS = {
  "a node's feed of draining instances": { method: 'GET', path: DRAINING_PATH, serve: serveGateway },
  "a node's tunnels": { method: 'POST', path: TUNNEL_PATH, serve: serveGateway },
  'a forwarded port': {
    method: 'POST',
    path: TUNNEL_PATH,
    serve: (socket: Duplex) =>
      serveForward(socket, new SimulatedClock(), () => Promise.reject(new Error('it is down'))),
  },
  "a service's web link": {
    method: 'POST',
    path: '/',
    serve: (socket: Duplex) => takeConnections(socket, (accepted) => accepted.pipe(new PassThrough())),
  },
}

for (const [name, { method, path, serve }] of Object.entries(SERVERS)) {
  for (const [ending, bytes] of Object.entries(ENDINGS)) {
    test(`${name}: survives a client that opens a stream and ${ending} at once`, async () => {
      const written: Buffer[] = []
      const socket = connection(written)
      socket.push(Buffer.concat([await requestBytes(method, path), bytes]))
      await serve(socket)
      for (let turn = 0; turn < 10; turn++) await nextTurn()

      assert.equal(socket.readableLength, 0, 'the server has read the request')
      if (!socket.closed) await once(socket.destroy(), 'close')
    })
  }
}
