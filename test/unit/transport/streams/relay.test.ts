import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, performServerHandshake } from 'node:http2'
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import type { PeerChannel } from '../../../../src/base/cluster/peer.ts'
import { LOST_CHECKS } from '../../../../src/transport/session-probe.ts'
import { CHANNEL_WINDOW_BYTES } from '../../../../src/transport/streams/stream-limits.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { until } from '../../../support/until.ts'
import { createTestAuthority } from '../certificates.ts'
import { HOST, NEVER, readToEnd, startTestNode, type TestNode, type TestNodeOptions } from '../nodes.ts'

const authority = await createTestAuthority('test')
/** A target without addresses can only be reached through a channel. */
const hidden = (nodeId: string) => ({ nodeId, addresses: [] })
/** Long enough that a loaded machine never decides the outcome. */
const PATIENT = {
  dialTimeoutMs: 60_000,
  relayDelayMs: 60_000,
  probeThresholds: { idleChecks: 600, responseChecks: 600 },
}

async function start(t: TestContext, nodeId: string, options: TestNodeOptions = {}): Promise<TestNode> {
  const peerLimits = { ...PATIENT, ...options.peerLimits }
  const node = await startTestNode(authority, nodeId, { ...options, peerLimits, limits: { stopGraceMs: 50 } })
  t.after(node.stop)
  return node
}

async function join(relay: TestNode, ...nodes: TestNode[]): Promise<void> {
  for (const node of nodes) await node.peers.open({ addresses: [relay.address] })
  await until(() => nodes.every(({ nodeId }) => relay.peers.get(nodeId) !== undefined))
}

async function startTriangle(t: TestContext, ofRelay: TestNodeOptions = {}, ofA: TestNodeOptions = {}) {
  const a = await start(t, 'a', ofA)
  const b = await start(t, 'b')
  const relay = await start(t, 'relay', { role: 'coordinator', ...ofRelay })
  await join(relay, a, b)
  return { a, b, relay }
}

function receivedBy({ peers }: TestNode): { channel: PeerChannel; text: string }[] {
  const frames: { channel: PeerChannel; text: string }[] = []
  peers.handle('rpc', (channel, payload) => frames.push({ channel, text: Buffer.from(payload).toString() }))
  return frames
}

function accepted({ transport }: TestNode): TLSSocket[] {
  const sockets: TLSSocket[] = []
  transport.protocol('test', ({ socket }) => void sockets.push(socket))
  return sockets
}

test('relays a channel between two nodes, without showing its content to the relay', async (t) => {
  const { a, b, relay } = await startTriangle(t)
  const frames = receivedBy(b)
  const send = t.mock.method(relay.peers.get('b') as PeerChannel, 'send')
  const channel = await a.peers.open(hidden('b'))
  channel.send('rpc', Buffer.from('a confidential call'))
  await until(() => frames.length === 1)
  assert.equal(channel.relay, 'relay')
  assert.deepEqual([frames[0]?.channel.peer.nodeId, frames[0]?.channel.relay], ['a', 'relay'])
  assert.equal(frames[0]?.text, 'a confidential call')
  const forwarded = Buffer.concat(send.mock.calls.map(({ arguments: [, , rest] }) => rest ?? Buffer.alloc(0)))
  assert.ok(forwarded.length > 1_000)
  assert.ok(!forwarded.includes('confidential'))
})

test('prefers a direct connection to a relay', async (t) => {
  const { a, b } = await startTriangle(t)
  assert.equal((await a.peers.open({ nodeId: 'b', addresses: [b.address] })).relay, undefined)
})

test('gives a tunnel the direct path, although the last dial of its node needed a relay', async (t) => {
  const clock = new ManualClock(Date.now())
  const { a, b, relay } = await startTriangle(t, {}, { clock })
  accepted(b)
  await a.peers.open(hidden('b'))
  const send = t.mock.method(a.peers.get(relay.nodeId) as PeerChannel, 'send')

  const connecting = a.peers.connect({ nodeId: 'b', addresses: [b.address] }, ['test'], NEVER)
  clock.advance(900)
  assert.equal(send.mock.callCount(), 0)
  const { socket, via } = await connecting
  socket.destroy()
  assert.equal(via, undefined)
})

test('does not wait for an address that never responds', async (t) => {
  const { a } = await startTriangle(t, {}, { peerLimits: { relayDelayMs: 10, dialTimeoutMs: 3_600_000 } })
  const silent = createServer((socket) => socket.on('error', () => {}).resume()).listen(0, HOST)
  t.after(() => silent.close())
  await once(silent, 'listening')
  const addresses = [`${HOST}:${(silent.address() as AddressInfo).port}`]
  assert.equal((await a.peers.open({ nodeId: 'b', addresses })).relay, 'relay')
  assert.ok(!a.peers.paths.hasFailed('b'))
})

test('moves to a direct path, and still delivers on the relayed channel meanwhile', async (t) => {
  const { a, b } = await startTriangle(t)
  const frames = receivedBy(b)
  const relayed = await a.peers.open(hidden('b'))
  await assert.rejects(a.peers.move(relayed, []), { code: 'P2P_TRANSPORT_UNREACHABLE' })
  await b.peers.move(b.peers.get('a') as PeerChannel, [a.address])
  await until(() => a.peers.get('b') !== relayed)
  assert.equal(a.peers.get('b')?.relay, undefined)
  relayed.send('rpc', Buffer.from('late response'))
  await until(() => frames.length === 1)
})

test('replaces a relayed channel before the channel that carries it is closed', async (t) => {
  const { a, b, relay } = await startTriangle(t)
  const first = await a.peers.open(hidden('b'))
  await b.peers.move(b.peers.get('relay') as PeerChannel, [relay.address])
  await until(() => a.peers.get('b') !== first)
  assert.equal(a.peers.get('b')?.relay, 'relay')
  assert.ok(!first.closed.aborted)
})

test('keeps a tunnel open after the channel that carries it is replaced, but accepts no more calls there', async (t) => {
  const { a, b, relay } = await startTriangle(t, { peerLimits: { moveGraceMs: 20 } })
  const sockets = accepted(b)
  const frames = receivedBy(relay)
  const { socket } = await a.peers.connect(hidden('b'), ['test'], NEVER)
  await until(() => sockets.length === 1)
  const ofB = b.peers.get('relay') as PeerChannel
  const ofRelay = relay.peers.get('b') as PeerChannel
  await b.peers.move(ofB, [relay.address])
  await until(() => ofRelay.closed.aborted)
  assert.throws(() => ofRelay.send('rpc', Buffer.from('too late')), { code: 'P2P_TRANSPORT_CHANNEL_CLOSED' })
  ofB.send('rpc', Buffer.from('too late'))
  const far = sockets[0] as TLSSocket
  far.write('still open')
  assert.equal(String(await once(socket, 'data')), 'still open')
  assert.deepEqual(frames, [])
  socket.destroy()
  far.destroy()
  await until(() => ofB.closed.aborted)
})

/** Connects `a` to `b` through a relay, and lets the line between `a` and the relay fall silent until `a` has closed that channel. */
async function silenceTunnel(t: TestContext) {
  const clock = new ManualClock(Date.now())
  const a = await start(t, 'a', { clock, peerLimits: { probeThresholds: { idleChecks: 1, responseChecks: 2 } } })
  const b = await start(t, 'b')
  const relay = await start(t, 'relay')
  const ends: Socket[] = []
  const line = createServer((near) => {
    const far = connectTcp(relay.port, HOST)
    for (const end of [near, far]) ends.push(end.on('error', () => {}))
    near.pipe(far).pipe(near)
  }).listen(0, HOST)
  t.after(() => {
    line.close()
    for (const end of ends) end.destroy()
  })
  await once(line, 'listening')
  await join(relay, b)
  const channel = await a.peers.open({ addresses: [`${HOST}:${(line.address() as AddressInfo).port}`] })
  const relayed = await a.peers.open(hidden('b'))
  const sockets = accepted(b)
  const { socket: near } = await a.peers.connect(hidden('b'), ['test'], NEVER)
  await until(() => sockets.length === 1)
  const ofRelay = relay.peers.get('a') as PeerChannel
  for (const end of ends) end.cork()
  clock.advance(5_000)
  assert.match(channel.closed.reason.message, /stopped responding/)
  assert.deepEqual([relayed.closed.aborted, a.peers.list()], [true, []])
  const recover = (): void => ends.forEach((end) => end.uncork())
  return { a, relay, clock, ofRelay, near, far: sockets[0] as TLSSocket, recover }
}

for (const isReplaced of [false, true]) {
  test(`keeps the tunnels of a silent channel that is ${isReplaced ? 'replaced' : 'closed'} at both ends`, async (t) => {
    const { a, relay, clock, ofRelay, near, far, recover } = await silenceTunnel(t)
    near.write('sent during the outage')
    clock.advance(60_000)
    if (isReplaced) await a.peers.open({ addresses: [relay.address] })
    recover()
    assert.equal(String(await once(far, 'data')), 'sent during the outage')
    assert.ok(ofRelay.closed.aborted)
    far.write('reply')
    assert.equal(String(await once(near, 'data')), 'reply')
  })
}

test('closes the tunnels of a silent channel in the end, or at once if its peer is revoked', async (t) => {
  for (const isRevoked of [false, true]) {
    const { a, relay, clock, near } = await silenceTunnel(t)
    if (isRevoked) a.revocations.revoke(relay.leaf.serial)
    else clock.advance(LOST_CHECKS * 1_000)
    await new Promise((resolve) => near.resume().once('close', resolve))
  }
})

test('fails with a retryable error when the relay stops, and then uses another relay', async (t) => {
  const { a, b, relay } = await startTriangle(t)
  await join(await start(t, 'other'), a, b)
  const first = await a.peers.open(hidden('b'))
  assert.equal(first.relay, 'relay')
  await relay.stop()
  await until(() => first.closed.aborted)
  assert.equal(first.closed.reason.code, 'P2P_TRANSPORT_CHANNEL_CLOSED')
  assert.equal((await a.peers.open(hidden('b'))).relay, 'other')
})

test('refuses targets that are not connected nodes', async (t) => {
  const { a, b } = await startTriangle(t)
  await assert.rejects(a.peers.open(hidden('nobody')), {
    code: 'P2P_TRANSPORT_UNREACHABLE',
    message: /No relay reaches nobody \(relay: no direct channel to nobody\)/,
  })
  await assert.rejects(a.peers.paths.stream(b.address, NEVER), /invalid relay target/)
  await assert.rejects(a.peers.paths.stream('a', NEVER), /invalid relay target/)
})

test('rejects a relay that connects the stream to a different node', async (t) => {
  const { a, relay } = await startTriangle(t)
  const table = relay.peers.get('b') as PeerChannel
  const send = table.send.bind(table)
  t.mock.method(relay.peers, 'get', () => table)
  t.mock.method(table, 'send', (...[kind, header, rest, lane]: Parameters<PeerChannel['send']>) =>
    send(kind, header, header[0] === 1 ? Buffer.from('b') : rest, lane),
  )
  await assert.rejects(a.peers.open(hidden('c')), /it is b, not c/)
})

test('disconnects a revoked node, whether the relay or the target learns of the revocation', async (t) => {
  for (const informed of ['relay', 'b'] as const) {
    const nodes = await startTriangle(t)
    const channel = await nodes.a.peers.open(hidden('b'))
    nodes[informed].revocations.revoke(nodes.a.leaf.serial)
    await until(() => channel.closed.aborted && !nodes.b.peers.get('a'))
    await assert.rejects(nodes.a.peers.open(hidden('b')), informed === 'b' ? /has been revoked/ : /cannot be reached/)
  }
})

test('limits the streams per peer and in total, and frees them when they close', async (t) => {
  for (const peerLimits of [{ streamsPerChannelMax: 2 }, { streamsMax: 4 }]) {
    const { a } = await startTriangle(t, { peerLimits })
    const open = () => a.peers.paths.stream('b', NEVER)
    const first = await open()
    await open()
    await assert.rejects(open(), /relay: too many streams/)
    first.destroy()
    await until(() => open().then(Boolean, () => false))
  }
})

test('connects inside the channel of a node that accepts no connections', async (t) => {
  const { b, relay } = await startTriangle(t)
  const sockets = accepted(b)
  const { via, peer, socket } = await relay.peers.connect(hidden('b'), ['test'], NEVER)
  assert.deepEqual([via?.peer.nodeId, peer.nodeId], ['b', 'b'])
  await until(() => sockets.length === 1)
  socket.resume().destroy()
  await once((sockets[0] as TLSSocket).resume(), 'close')
})

test('slows down a writer to the pace of its reader, and delivers every byte', async (t) => {
  const { a, b } = await startTriangle(t)
  const sockets = accepted(b)
  const { socket } = await a.peers.connect(hidden('b'), ['test'], NEVER)
  const block = randomBytes(64 * 1024)
  const sent = createHash('sha256')
  const received = createHash('sha256')
  let written = 0
  const writing = (async () => {
    for (; written < 4 * CHANNEL_WINDOW_BYTES; written += block.length) {
      sent.update(block)
      await new Promise((resolve) => socket.write(block, resolve))
    }
    socket.resume().end()
  })()
  // Other traffic keeps flowing while the reader is stalled.
  const channel = await a.peers.open(hidden('b'))
  for (let round = 0; round < 200; round++) assert.ok(await a.peers.ping(channel, 60_000))
  assert.ok(written < CHANNEL_WINDOW_BYTES, `${written} bytes were accepted without a reader`)
  for await (const chunk of sockets[0] as TLSSocket) received.update(chunk)
  await writing
  assert.equal(received.digest('hex'), sent.digest('hex'))
})

test('closes both ends of a busy HTTP/2 session when its relay is lost', async (t) => {
  const { a, b, relay } = await startTriangle(t)
  const closed: Promise<unknown>[] = []
  b.transport.protocol('test', ({ socket }) => {
    const served = performServerHandshake(socket).on('error', () => {})
    closed.push(new Promise((resolve) => served.once('close', resolve)))
    served.on('stream', (stream) => {
      stream.on('error', () => {}).respond()
      stream.pipe(stream)
    })
  })
  for (let round = 0; round < 6; round++) {
    await join(relay, a, b)
    const { socket } = await a.peers.connect(hidden('b'), ['test'], NEVER)
    const session = connect('https://b', { createConnection: () => socket }).on('error', () => {})
    closed.push(new Promise((resolve) => session.once('close', resolve)))
    const echoes = Array.from({ length: 8 }, () => session.request({ ':method': 'POST' }).on('error', () => {}))
    await Promise.all(echoes.map((echo) => once(echo.end(Buffer.alloc(500_000)), 'data')))
    const lost = round % 2 === 0 ? a : b
    relay.peers.get(lost.nodeId)?.close()
    await Promise.all(closed)
    await until(() => !lost.peers.get('relay'))
  }
  assert.equal(closed.length, 12)
})

test('serves neither ordinary requests nor clients without a certificate on a stream', async (t) => {
  const { a, b } = await startTriangle(t)
  b.transport.route('GET', '/health', async () => ({ status: 200 }))
  const { socket } = await a.peers.connect(hidden('b'), ['http/1.1'], NEVER)
  socket.write('GET /health HTTP/1.1\r\nhost: b\r\nconnection: close\r\n\r\n')
  assert.equal(await readToEnd(socket), '')

  const sockets = accepted(b)
  const stream = await a.peers.paths.stream('b', NEVER)
  const anonymous = connectTls({ socket: stream, ALPNProtocols: ['test'], rejectUnauthorized: false })
  await new Promise((resolve) =>
    anonymous
      .on('error', () => {})
      .once('close', resolve)
      .resume(),
  )
  assert.equal(sockets.length, 0)
})
