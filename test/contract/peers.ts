import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { after, test } from 'node:test'
import { codeOf, type ErrorCode } from '../../src/base/errors.ts'
import type { PeerChannel } from '../../src/base/cluster/peer.ts'
import type { PeersLimits } from '../../src/transport/index.ts'
import { TURN_BYTES } from '../../src/transport/peers/peers-limits.ts'
import { createTestAuthority } from '../unit/transport/certificates.ts'
import { dialId, requestChannel } from '../unit/transport/scripted-peer.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { HOST, startTestNode, type TestNode, type TestNodeOptions } from '../unit/transport/nodes.ts'

const authority = await createTestAuthority('test')
const foreign = await createTestAuthority('test')
const stops: (() => Promise<void>)[] = []
after(() => Promise.all(stops.map((stop) => stop())))

const targetOf = (node: TestNode) => ({ nodeId: node.nodeId, addresses: [node.address] })

/** Waits for the other node's end of a channel. */
async function otherEnd(node: TestNode, peerId: string): Promise<PeerChannel> {
  const open = node.peers.get(peerId)
  if (open) return open
  return new Promise((resolve) => {
    const unsubscribe = node.peers.onOpen((channel) => {
      if (channel.peer.nodeId !== peerId) return
      unsubscribe()
      resolve(channel)
    })
  })
}

function closing(channel: PeerChannel): Promise<unknown> {
  return channel.closed.aborted ? Promise.resolve() : once(channel.closed, 'abort')
}

/** Collects the RPC frames that a node receives. */
function inbox(node: TestNode): { frames: string[]; until: (count: number) => Promise<string[]> } {
  const frames: string[] = []
  const waiting: { count: number; resolve: (frames: string[]) => void }[] = []
  node.peers.handle('rpc', (_channel, payload) => {
    frames.push(Buffer.from(payload).toString())
    for (const { count, resolve } of waiting) if (frames.length >= count) resolve(frames)
  })
  const until = (count: number): Promise<string[]> =>
    new Promise((resolve) => (frames.length >= count ? resolve(frames) : waiting.push({ count, resolve })))
  return { frames, until }
}

async function failure(promise: Promise<unknown>): Promise<{ code: ErrorCode | undefined; message: string }> {
  try {
    await promise
  } catch (error) {
    return { code: codeOf(error), message: (error as Error).message }
  }
  throw new assert.AssertionError({ message: 'it was expected to fail' })
}

/** Starts a server that accepts connections and never responds. */
async function startBlackHole(): Promise<{ address: string; sockets: Socket[]; next: () => Promise<Socket> }> {
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    socket.on('error', () => {}).resume()
    sockets.push(socket)
  })
  server.listen(0, HOST)
  await once(server, 'listening')
  stops.push(async () => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  const next = async (): Promise<Socket> => sockets[0] ?? ((await once(server, 'connection')) as [Socket])[0]
  return { address: `${HOST}:${(server.address() as { port: number }).port}`, sockets, next }
}

type Wrap = NonNullable<TestNodeOptions['wrap']>

/** Intercepts each channel request that reaches a node. */
function intercept(onRequest: (pass: () => void) => void): Wrap {
  return (transport) => ({
    accept: (stream, via) => transport.accept(stream, via),
    protocol: (name, handler) => transport.protocol(name, (connection) => onRequest(() => handler(connection))),
  })
}

/** Holds incoming channel requests until the test releases them. */
function gate() {
  const held: (() => void)[] = []
  const waiting: (() => void)[] = []
  const wrap = intercept((pass) => {
    held.push(pass)
    waiting.shift()?.()
  })
  const arrival = (): Promise<void> =>
    held.length > 0 ? Promise.resolve() : new Promise((resolve) => waiting.push(resolve))
  const pass = (): void => {
    for (const passOne of held.splice(0)) passOne()
  }
  return { wrap, arrival, pass }
}

/** Tests of the channels between nodes, over real TLS. */
export function peersContract(): void {
  async function startNode(nodeId: string, options: TestNodeOptions = {}): Promise<TestNode> {
    const node = await startTestNode(authority, nodeId, {
      ...options,
      limits: { stopGraceMs: 50, ...options.limits },
    })
    stops.push(node.stop)
    return node
  }

  async function startPair(options: TestNodeOptions = {}): Promise<[TestNode, TestNode]> {
    return Promise.all([startNode('a', options), startNode('b', options)])
  }

  test('a channel connects two verified nodes, and each end identifies its peer', async () => {
    const [a, b] = await startPair()
    const opened: string[] = []
    a.peers.onOpen((channel) => opened.push(`a→${channel.peer.nodeId}`))
    b.peers.onOpen((channel) => opened.push(`b→${channel.peer.nodeId}`))
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    assert.deepEqual(atA.peer, { cluster: 'test', role: 'worker', nodeId: 'b' })
    assert.deepEqual(atB.peer, { cluster: 'test', role: 'worker', nodeId: 'a' })
    assert.deepEqual([atA.peerSerial, atB.peerSerial], [b.leaf.serial, a.leaf.serial])
    assert.deepEqual([atA.dialled, atB.dialled], [true, false])
    assert.equal(atA.remoteAddress, b.address)
    assert.deepEqual(opened.sort(), ['a→b', 'b→a'])
    assert.equal(await a.peers.open(targetOf(b)), atA)
    assert.equal(await b.peers.open(targetOf(a)), atB)
    assert.deepEqual([a.peers.list(), b.peers.list()], [[atA], [atB]])
  })

  test('frames of all sizes arrive intact and in order in both directions concurrently', async () => {
    const [a, b] = await startPair()
    const received = { a: inbox(a), b: inbox(b) }
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    const frames = Array.from({ length: 3_000 }, (_, i) => `${i}:${'x'.repeat((i * 7919) % 3_000)}`)
    for (const frame of frames) {
      atA.send('rpc', Buffer.from(frame))
      atB.send('rpc', Buffer.from(frame))
    }
    assert.deepEqual(await received.b.until(frames.length), frames)
    assert.deepEqual(await received.a.until(frames.length), frames)
  })

  test('an 8 MiB frame passes in both directions, and the sender rejects a larger one', async () => {
    const [a, b] = await startPair()
    const large = Buffer.alloc(8 * 1024 * 1024)
    for (let i = 0; i < large.length; i += 4096) large.writeUInt32BE(i, i)
    const intact: Promise<boolean>[] = [a, b].map(
      (node) =>
        new Promise((resolve) => node.peers.handle('rpc', (_channel, payload) => resolve(large.equals(payload)))),
    )
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    assert.throws(() => atA.send('rpc', Buffer.alloc(large.length + 1)), { code: 'P2P_TRANSPORT_TOO_LARGE' })
    atA.send('rpc', large)
    atB.send('rpc', large)
    assert.deepEqual(await Promise.all(intact), [true, true])
  })

  test('dispatches frames by kind, and tolerates an unhandled kind and a handler that throws', async () => {
    const [a, b] = await startPair()
    const { until } = inbox(b)
    const gossip = new Promise<string>((resolve) => {
      b.peers.handle('gossip', (_channel, payload) => {
        resolve(Buffer.from(payload).toString())
        throw new Error('handler bug')
      })
    })
    const atA = await a.peers.open(targetOf(b))
    atA.send('gossip', Buffer.from('rumour'))
    atA.send('rpc', Buffer.from('call'))
    assert.equal(await gossip, 'rumour')
    assert.deepEqual(await until(1), ['call'])
    const atB = await otherEnd(b, 'a')
    atB.send('gossip', Buffer.from('unheard'))
    assert.equal(b.log.lines.filter(({ level }) => level === 'error').length, 1)
  })

  test('buffers frames in order until their handler is registered', async () => {
    const [a, b] = await Promise.all([startNode('a'), startNode('b')])
    const gossip = new Promise((resolve) => b.peers.handle('gossip', resolve))
    const atA = await a.peers.open(targetOf(b))
    for (const call of ['first', 'second']) atA.send('rpc', Buffer.from(call))
    atA.send('gossip', Buffer.from('behind them'))
    await gossip
    const calls: string[] = []
    b.peers.handle('rpc', (_channel, payload) => calls.push(Buffer.from(payload).toString()))
    assert.deepEqual(calls, ['first', 'second'])
  })

  test('refuses a channel, with the reason, to anyone but a verified node of the cluster', async () => {
    const node = await startNode('a')
    const [good, expired, other, stranger, same, revoked] = await Promise.all([
      authority.issue({ nodeId: 'b' }),
      authority.issue({ nodeId: 'b', notAfter: new Date(Date.now() - 60_000) }),
      authority.issue({ nodeId: 'b', cluster: 'other' }),
      foreign.issue({ nodeId: 'b' }),
      authority.issue({ nodeId: 'a' }),
      authority.issue({ nodeId: 'b' }),
    ])
    node.revocations.revoke(revoked.serial)
    const refusal = async (...request: Parameters<typeof requestChannel>): Promise<string> => {
      const { status, detail } = await requestChannel(...request)
      return `${status} ${detail}`
    }
    assert.match(await refusal(node, undefined), /^403 .*require a node certificate/)
    for (const leaf of [expired, other, stranger])
      assert.match(await refusal(node, leaf), /^403 .*has expired or is not/)
    assert.match(await refusal(node, revoked), /^403 .*revoked/)
    assert.match(await refusal(node, same), /^403 .*itself/)
    assert.match(await refusal(node, good, { maxVersion: 'TLSv1.2' }), /^403 .*TLS 1\.3/)
    assert.match(await refusal(node, good, { dial: '' }), /^400 .*not valid/)
    assert.deepEqual(node.peers.list(), [])
    assert.equal((await requestChannel(node, good)).status, 200)
  })

  test('does not open a channel to the wrong node, cluster or CA, or to itself', async () => {
    const a = await startNode('a')
    const b = await startNode('b')
    const leaves = {
      expired: await authority.issue({ nodeId: 'expired', notAfter: new Date(Date.now() - 60_000) }),
      other: await authority.issue({ nodeId: 'other', cluster: 'other' }),
      foreign: await foreign.issue({ nodeId: 'foreign' }),
      unnamed: await authority.issue({ nodeId: 'unnamed', names: [{ type: 'dns', value: 'x' }] }),
    }
    const impostors = await Promise.all(Object.entries(leaves).map(([nodeId, leaf]) => startNode(nodeId, { leaf })))
    const mismatch = 'P2P_TRANSPORT_IDENTITY_MISMATCH'
    for (const node of impostors) {
      assert.equal((await failure(a.peers.open({ addresses: [node.address] }))).code, mismatch, node.nodeId)
    }
    const wrong = await failure(a.peers.open({ nodeId: 'c', addresses: [b.address] }))
    assert.equal(wrong.code, mismatch)
    assert.match(wrong.message, new RegExp(`${b.address}: it is b, not c`))
    assert.equal((await failure(a.peers.open({ addresses: [a.address] }))).code, mismatch)
    a.revocations.revoke(b.leaf.serial)
    assert.match((await failure(a.peers.open(targetOf(b)))).message, /revoked/)
    assert.deepEqual(a.peers.list(), [])
  })

  test('a node whose certificate is rejected receives the reason', async () => {
    const b = await startNode('b')
    const expired = await authority.issue({ nodeId: 'a', notAfter: new Date(Date.now() - 60_000) })
    const a = await startNode('a', { leaf: expired })
    const refused = await failure(a.peers.open(targetOf(b)))
    assert.equal(refused.code, 'P2P_TRANSPORT_REFUSED')
    assert.match(
      refused.message,
      new RegExp(`b at ${b.address} refused the channel: certificate ${expired.serial} has expired`),
    )
  })

  test('a revocation closes the channel immediately, whichever side receives it', async () => {
    for (const hears of ['dialler', 'acceptor'] as const) {
      const [a, b] = await startPair()
      const atA = await a.peers.open(targetOf(b))
      const atB = await otherEnd(b, 'a')
      const ends = [closing(atA), closing(atB)]
      if (hears === 'dialler') a.revocations.revoke(b.leaf.serial)
      else b.revocations.revoke(a.leaf.serial)
      await Promise.all(ends)
      assert.equal(a.peers.get('b') ?? b.peers.get('a'), undefined)
      assert.throws(() => atA.send('rpc', Buffer.alloc(1)), { code: 'P2P_TRANSPORT_CHANNEL_CLOSED' })
    }
  })

  test('a renewed certificate is used for new channels and does not affect open ones', async () => {
    const [a, b] = await startPair()
    const c = await startNode('c')
    const atA = await a.peers.open(targetOf(b))
    const renewed = await authority.issue({ nodeId: 'a' })
    a.credentials.renew(renewed)
    await a.peers.open(targetOf(c))
    assert.equal((await otherEnd(c, 'a')).peerSerial, renewed.serial)
    assert.equal((await otherEnd(b, 'a')).peerSerial, a.leaf.serial)
    assert.equal(atA.closed.aborted, false)
  })

  test('concurrent opens of the same peer share one dial, even when opened by address', async () => {
    let requests = 0
    const a = await startNode('a')
    const b = await startNode('b', {
      wrap: intercept((pass) => {
        requests++
        pass()
      }),
    })
    const targets = [targetOf(b), { addresses: [b.address] }, targetOf(b), { addresses: [b.address] }]
    const channels = await Promise.all(targets.map((target) => a.peers.open(target)))
    assert.equal(new Set(channels).size, 1)
    assert.equal(requests, 1)
    assert.equal(await a.peers.open({ addresses: [b.address] }), channels[0])
    assert.equal(requests, 1)
  })

  test('simultaneous dials keep the channel dialled by the smaller ID and lose no frames', async () => {
    for (const first of ['a', 'b']) {
      const gates = { a: gate(), b: gate() }
      const [a, b] = await Promise.all([startNode('a', { wrap: gates.a.wrap }), startNode('b', { wrap: gates.b.wrap })])
      const received = { a: inbox(a), b: inbox(b) }
      let opened = 0
      let closed = 0
      for (const { peers } of [a, b]) {
        peers.onOpen(() => opened++)
        peers.onClose(() => closed++)
      }
      const sending = [a.peers.open(targetOf(b)), b.peers.open(targetOf(a))].map(async (opening) => {
        const channel = await opening
        for (let i = 0; i < 100; i++) channel.send('rpc', Buffer.from(String(i)))
        return channel
      })
      await Promise.all([gates.a.arrival(), gates.b.arrival()])
      const order = first === 'a' ? [gates.a, gates.b] : [gates.b, gates.a]
      for (const { pass } of order) pass()
      const [atA, atB] = (await Promise.all(sending)) as [PeerChannel, PeerChannel]
      assert.deepEqual([atA.dialled, atB.dialled], [true, false])
      await Promise.all([received.a.until(100), received.b.until(100)])
      assert.deepEqual([received.a.frames.length, received.b.frames.length], [100, 100])
      assert.deepEqual([opened, closed], [2, 0])
      assert.deepEqual([a.peers.list(), b.peers.list()], [[atA], [atB]])
    }
  })

  test('refuses a late request from a peer that has already accepted a channel, and keeps that channel', async () => {
    const late = gate()
    const a = await startNode('a', { wrap: late.wrap })
    const b = await startNode('b')
    const fromB = b.peers.open({ addresses: [a.address] })
    await late.arrival()
    const atA = await a.peers.open(targetOf(b))
    const atB = await fromB
    assert.equal(atB.dialled, false)
    late.pass()
    const { until } = inbox(b)
    atA.send('rpc', Buffer.from('still open'))
    assert.deepEqual(await until(1), ['still open'])
    assert.deepEqual([a.peers.list(), b.peers.list()], [[atA], [atB]])
  })

  test('a pending open of an unreachable peer resolves when that peer dials in', async () => {
    const [a, b] = await startPair()
    const hole = await startBlackHole()
    const fromA = a.peers.open({ nodeId: 'b', addresses: [hole.address] })
    const socket = await hole.next()
    await b.peers.open(targetOf(a))
    assert.equal((await fromA).dialled, false)
    if (!socket.closed) await once(socket, 'close')
  })

  test('accepts the pending request of the larger ID when the smaller ID aborts its dial', async () => {
    const gates = { a: gate(), b: gate() }
    const [a, b] = await Promise.all([startNode('a', { wrap: gates.a.wrap }), startNode('b', { wrap: gates.b.wrap })])
    const impatient = new AbortController()
    const fromA = failure(a.peers.open(targetOf(b), impatient.signal))
    const fromB = b.peers.open(targetOf(a))
    await Promise.all([gates.a.arrival(), gates.b.arrival()])
    gates.a.pass()
    impatient.abort(new Error('gave up'))
    assert.equal((await fromA).message, 'gave up')
    const atB = await fromB
    assert.equal(atB.dialled, true)
    assert.equal((await otherEnd(a, 'b')).dialled, false)
  })

  test('a refused process gets the reason and no channel in either direction, until it restarts', async () => {
    const [a, b] = await startPair()
    await b.peers.open(targetOf(a))
    const channel = b.peers.get('a') as PeerChannel
    a.peers.refuseProcess(await otherEnd(a, 'b'), 'it is too old')
    if (!channel.closed.aborted) await once(channel.closed, 'abort')

    const refusal = { code: 'P2P_TRANSPORT_REFUSED', message: /it is too old/ }
    await assert.rejects(b.peers.open(targetOf(a)), refusal)
    await assert.rejects(a.peers.open(targetOf(b)), refusal)

    await b.stop()
    await (await startNode('b')).peers.open(targetOf(a))
  })

  test('a newer request from a peer replaces its channel, but an older request does not', async () => {
    const a = await startNode('a')
    const leaf = await authority.issue({ nodeId: 'b' })
    await requestChannel(a, leaf, { dial: dialId(5) })
    const first = a.peers.get('b') as PeerChannel
    assert.equal((await requestChannel(a, leaf, { dial: dialId(4) })).status, 409)
    assert.equal((await requestChannel(a, leaf, { dial: dialId(5) })).status, 409)
    assert.equal(a.peers.get('b'), first)
    assert.equal((await requestChannel(a, leaf, { dial: dialId(6) })).status, 200)
    const second = a.peers.get('b')
    assert.notEqual(second, first)
    assert.equal(first.closed.aborted, true)
    assert.deepEqual(a.peers.list(), [second])
  })

  test('refuses a duplicate identity, naming both addresses, while the first machine responds', async () => {
    const a = await startNode('a')
    const leaf = await authority.issue({ nodeId: 'b' })
    const original = await startNode('b', { leaf })
    const refusals: unknown[] = []
    const copy = await startNode('b', {
      leaf,
      onNotAccepted: (peer, { isClone }) => refusals.push([peer.nodeId, isClone]),
    })
    const channel = await original.peers.open(targetOf(a))
    const error = await failure(copy.peers.open(targetOf(a)))
    assert.equal(error.code, 'P2P_TRANSPORT_NODE_COPIED')
    assert.match(
      error.message,
      /machine at 127\.0\.0\.1 connected first, so the one at 127\.0\.0\.1 was refused.*p2p nodes approve b/,
    )
    assert.deepEqual(refusals, [['a', true]])
    assert.equal(channel.closed.aborted, false)
    await original.stop()
    assert.equal((await copy.peers.open(targetOf(a))).closed.aborted, false)
  })

  test('send fails before memory fills if the peer stops reading, and recovers when it resumes', async () => {
    const a = await startNode('a', { peerLimits: { sendQueueBytesMax: 1024 * 1024 } })
    const { stream } = await requestChannel(a, await authority.issue({ nodeId: 'b' }))
    const channel = a.peers.get('b') as PeerChannel
    const frame = Buffer.alloc(64 * 1024)
    let sent = 0
    await assert.rejects(
      async () => {
        for (; sent < 1_000; sent++) {
          channel.send('rpc', frame)
          await new Promise(setImmediate)
        }
      },
      { code: 'P2P_TRANSPORT_OVERLOADED' },
    )
    let received = 0
    const drained = new Promise<void>((resolve) => {
      stream.on('data', (chunk: Buffer) => {
        received += chunk.length
        if (received === sent * (frame.length + 5)) resolve()
      })
    })
    stream.resume()
    await drained
    channel.send('rpc', frame)
    assert.equal(channel.closed.aborted, false)
  })

  test('closes the channel on an oversized frame header without reading the frame', async () => {
    const a = await startNode('a')
    const { stream } = await requestChannel(a, await authority.issue({ nodeId: 'b' }))
    const channel = a.peers.get('b') as PeerChannel
    stream.resume().write(Buffer.from([0x00, 0x80, 0x00, 0x01, 1]))
    await closing(channel)
    assert.match(channel.closed.reason.message, /exceeds the limit of 8\.0 MiB\.$/)
  })

  test('falls back to the next address when one refuses or does not respond', async () => {
    const a = await startNode('a', { peerLimits: { dialHeadStartMs: 1 } })
    const b = await startNode('b')
    const hole = await startBlackHole()
    const closedPort = createServer().listen(0, HOST)
    await once(closedPort, 'listening')
    const refusing = `${HOST}:${(closedPort.address() as { port: number }).port}`
    closedPort.close()
    await once(closedPort, 'close')
    const channel = await a.peers.open({
      nodeId: 'b',
      addresses: [refusing, 'not an address', hole.address, b.address],
    })
    assert.equal(channel.remoteAddress, b.address)
    const socket = await hole.next()
    if (!socket.closed) await once(socket, 'close')
  })

  test('lists every address with its error when none works', async () => {
    const a = await startNode('a', { peerLimits: { dialTimeoutMs: 50 } })
    const hole = await startBlackHole()
    const none = await failure(a.peers.open({ nodeId: 'b', addresses: [] }))
    assert.equal(none.code, 'P2P_TRANSPORT_UNREACHABLE')
    const both = await failure(a.peers.open({ nodeId: 'b', addresses: [hole.address, 'b:0'] }))
    assert.equal(both.code, 'P2P_TRANSPORT_UNREACHABLE')
    assert.match(
      both.message,
      new RegExp(`Cannot reach b at any address: ${hole.address} .* timed out; b:0 .* host:port`),
    )
  })

  test('times out on a peer that accepts the connection but never responds', async () => {
    const silent = gate()
    const a = await startNode('a', { peerLimits: { dialTimeoutMs: 300 } })
    const b = await startNode('b', { wrap: silent.wrap })
    const { code, message } = await failure(a.peers.open(targetOf(b)))
    assert.equal(code, 'P2P_TRANSPORT_UNREACHABLE')
    assert.match(message, /timed out/)
  })

  test('aborting an open cancels its dial unless another caller is waiting for it', async () => {
    const a = await startNode('a')
    const hole = await startBlackHole()
    const target = { nodeId: 'b', addresses: [hole.address] }
    const first = new AbortController()
    const second = new AbortController()
    const opening = [a.peers.open(target, first.signal), a.peers.open(target, second.signal)].map(failure)
    const socket = await hole.next()
    first.abort(new Error('first gave up'))
    assert.equal((await opening[0])?.message, 'first gave up')
    assert.equal(socket.closed, false)
    second.abort(new Error('second gave up'))
    assert.equal((await opening[1])?.message, 'second gave up')
    if (!socket.closed) await once(socket, 'close')
    assert.equal((await failure(a.peers.open(target, AbortSignal.abort(new Error('too late'))))).message, 'too late')
  })

  test('delivers frames sent before close, and notifies both ends', async () => {
    const [a, b] = await startPair()
    const { until } = inbox(b)
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    const end = closing(atB)
    for (let i = 0; i < 500; i++) atA.send('rpc', Buffer.from(`${i}`.padEnd(1_000)))
    atA.close('the test is over')
    assert.equal(atA.closed.aborted, true)
    assert.equal(codeOf(atA.closed.reason), 'P2P_TRANSPORT_CHANNEL_CLOSED')
    assert.match(atA.closed.reason.message, /b at .* the test is over/)
    assert.equal(a.peers.get('b'), undefined)
    assert.equal((await until(500)).length, 500)
    await end
    assert.match(atB.closed.reason.message, /the peer closed it/)
    const again = await a.peers.open(targetOf(b))
    assert.notEqual(again, atA)
  })

  test('both ends stop using a released channel immediately, and close it once nothing can be in flight', async () => {
    const clocks = [new ManualClock(), new ManualClock()] as const
    // The clock jumps by a minute, which leaves no time to respond to a PING.
    const peerLimits = { checkMs: 3_600_000 }
    const [a, b] = await Promise.all([
      startNode('a', { clock: clocks[0], peerLimits }),
      startNode('b', { clock: clocks[1], peerLimits }),
    ])
    const ended: string[] = []
    const released = new Promise<void>((resolve) => {
      a.peers.onClose(({ peer, closed }) => ended.push(`a→${peer.nodeId} ${closed.aborted}`))
      b.peers.onClose(({ peer, closed }) => {
        ended.push(`b→${peer.nodeId} ${closed.aborted}`)
        resolve()
      })
    })
    const heard: string[] = []
    const isHeard = new Promise<void>((resolve) => {
      a.peers.handle('gossip', (_channel, payload) => {
        heard.push(Buffer.from(payload).toString())
        resolve()
      })
    })
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    assert.equal(a.peers.release(atA), true)
    assert.equal(a.peers.release(atA), false, 'once')
    await released
    assert.deepEqual([a.peers.get('b'), b.peers.get('a')], [undefined, undefined])
    assert.deepEqual(ended, ['a→b false', 'b→a false'])
    atB.send('gossip', Buffer.from('sent before it knew'))
    await isHeard
    const again = await a.peers.open(targetOf(b))
    assert.notEqual(again, atA)
    assert.equal(atA.closed.aborted, false, 'the new channel does not close the released one')
    const ends = [closing(atA), closing(atB)]
    for (const clock of clocks) clock.advance(60_000)
    await Promise.all(ends)
    assert.equal(a.peers.get('b'), again)
    assert.equal(ended.length, 2, 'its closure is reported once')
  })

  test('neither end releases a channel that has carried calls', async () => {
    const [a, b] = await startPair()
    const { until } = inbox(b)
    const atA = await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    atA.send('gossip', Buffer.from('not a call'))
    atA.send('rpc', Buffer.from('a call'))
    await until(1)
    assert.deepEqual([a.peers.release(atA), b.peers.release(atB)], [false, false])
    assert.deepEqual([a.peers.get('b'), b.peers.get('a')], [atA, atB])
  })

  test('stop closes all channels, cancels all dials and opens no new ones', async () => {
    const [a, b] = await startPair()
    const hole = await startBlackHole()
    await a.peers.open(targetOf(b))
    const atB = await otherEnd(b, 'a')
    const waiting = failure(a.peers.open({ addresses: [hole.address] }))
    await hole.next()
    const end = closing(atB)
    await a.peers.stop()
    await end
    assert.match((await waiting).message, /is stopping/)
    assert.match((await failure(a.peers.open(targetOf(b)))).message, /is stopping/)
    const refused = await failure(b.peers.open(targetOf(a)))
    assert.equal(refused.code, 'P2P_TRANSPORT_UNREACHABLE')
    await a.peers.stop()
  })

  test('a peer that never finishes closing does not block stop', async () => {
    const clock = new ManualClock()
    const a = await startNode('a', { clock })
    const { stream } = await requestChannel(a, await authority.issue({ nodeId: 'b' }))
    // The peer stops reading and never closes its side.
    const channel = a.peers.get('b') as PeerChannel
    for (let i = 0; i < 100; i++) channel.send('rpc', Buffer.alloc(64 * 1024))
    const stopped = a.peers.stop()
    clock.advance(1_000)
    await stopped
    assert.equal(channel.closed.aborted, true)
    if (!stream.closed) await new Promise((closed) => stream.resume().once('close', closed))
  })

  /** Starts a peer in a separate process and opens a channel to it. */
  async function openToProcess(peerLimits: Partial<PeersLimits>) {
    const child = fork(new URL('../../bench/transport.ts', import.meta.url), ['--serve'], {
      execArgv: ['--conditions=source'],
    })
    stops.push(async () => void child.kill('SIGKILL'))
    child.send(await authority.issue({ nodeId: 'server', cluster: 'bench' }))
    const [ports] = (await once(child, 'message')) as [{ transport: number }]
    const leaf = await authority.issue({ nodeId: 'a', cluster: 'bench' })
    const node = await startNode('a', { leaf, cluster: 'bench', peerLimits })
    const channel = await node.peers.open({ nodeId: 'server', addresses: [`${HOST}:${ports.transport}`] })
    return { child, channel, node }
  }

  test('the channel closes when the peer is killed, without waiting for a PING', async () => {
    const { child, channel } = await openToProcess({ checkMs: 3_600_000 })
    child.kill('SIGKILL')
    await closing(channel)
    assert.equal(codeOf(channel.closed.reason), 'P2P_TRANSPORT_CHANNEL_CLOSED')
  })

  test('the channel closes when the peer is frozen', async () => {
    const { child, channel } = await openToProcess({ checkMs: 20 })
    child.kill('SIGSTOP')
    await closing(channel)
    assert.match(channel.closed.reason.message, /stopped responding/)
  })

  test('detects a frozen peer when sending to it, regardless of the idle timeout', async () => {
    const probeThresholds = { idleChecks: 1_000_000, responseChecks: 2 }
    const { child, channel } = await openToProcess({ checkMs: 20, probeThresholds })
    child.kill('SIGSTOP')
    channel.send('rpc', Buffer.from('anybody there?'))
    await closing(channel)
    assert.match(channel.closed.reason.message, /stopped responding/)
  })

  test('a frozen peer does not block stop, whichever side dialled', async () => {
    const { child, node } = await openToProcess({ checkMs: 3_600_000, closeGraceMs: 10 })
    child.kill('SIGSTOP')
    await node.peers.stop()
    await node.transport.stop()
  })

  test('accepts a restarted node whose old channel is still open but unresponsive', async () => {
    const { child, channel, node } = await openToProcess({ checkMs: 3_600_000, cloneProbeMs: 50 })
    child.kill('SIGSTOP')
    const leaf = await authority.issue({ nodeId: 'server', cluster: 'bench' })
    const again = await startNode('server', { leaf, cluster: 'bench' })
    await again.peers.open(targetOf(node))
    assert.equal(channel.closed.aborted, true)
  })

  test('after a channel migrates to another address, both ends use it and the old one drains', async () => {
    const clock = new ManualClock()
    // Nothing is read while the test advances the clock, so liveness checks would fail on every channel.
    const [a, b] = await startPair({ clock, peerLimits: { checkMs: 3_600_000 } })
    const received = inbox(b)
    const old = await a.peers.open(targetOf(b))
    const oldAtB = await otherEnd(b, 'a')
    const moved = await a.peers.move(old, [`localhost:${b.port}`])
    assert.notEqual(moved, old)
    assert.equal(a.peers.get('b'), moved)
    assert.deepEqual(a.peers.list(), [moved])
    assert.notEqual(b.peers.get('a'), oldAtB)
    old.send('rpc', Buffer.from('under way'))
    moved.send('rpc', Buffer.from('new'))
    assert.deepEqual((await received.until(2)).toSorted(), ['new', 'under way'])
    assert.equal(old.closed.aborted || oldAtB.closed.aborted, false)
    clock.advance(60_000)
    await Promise.all([closing(old), closing(oldAtB)])
    assert.equal(a.peers.get('b'), moved)
    assert.equal(moved.closed.aborted, false)
  })

  test('keeps a channel in place when its other addresses do not work', async () => {
    const [a, b] = await startPair()
    const channel = await a.peers.open(targetOf(b))
    const other = await startNode('other')
    const failsWith = (address: string, code: ErrorCode): Promise<void> =>
      assert.rejects(a.peers.move(channel, [address]), (error) => codeOf(error) === code)
    await failsWith('127.0.0.1:1', 'P2P_TRANSPORT_UNREACHABLE')
    await failsWith(other.address, 'P2P_TRANSPORT_IDENTITY_MISMATCH')
    assert.equal(a.peers.get('b'), channel)
    assert.equal(channel.closed.aborted, false)
  })

  test('reopens a channel that was lost during migration', async () => {
    const [a, b] = await startPair()
    const lost = await a.peers.open(targetOf(b))
    lost.close()
    const opened = await a.peers.move(lost, [b.address])
    assert.equal(a.peers.get('b'), opened)
    assert.equal(opened.closed.aborted, false)
  })

  test('reads a burst from one peer in slices, so that each event loop turn has time for other peers', async () => {
    const [node, flooding, honest] = await Promise.all(['a', 'b', 'c'].map((nodeId) => startNode(nodeId)))
    assert.ok(node && flooding && honest)
    const FRAME_BYTES = 1_024
    const FRAMES = 8 * 1_024
    const taken = { b: 0, c: 0 }
    let inTurn = 0
    let most = 0
    const all = Promise.withResolvers<void>()
    node.peers.handle('rpc', ({ peer }, payload) => {
      taken[peer.nodeId as 'b' | 'c']++
      if (peer.nodeId === 'b') inTurn += payload.length
      if (taken.b === FRAMES && taken.c === 1) all.resolve()
    })
    const [flood, quiet] = await Promise.all([flooding.peers.open(targetOf(node)), honest.peers.open(targetOf(node))])
    let isOver = false
    const countTurn = (): void => {
      most = Math.max(most, inTurn)
      inTurn = 0
      if (!isOver) setImmediate(countTurn)
    }
    setImmediate(countTurn)
    for (let n = 0; n < FRAMES; n++) flood.send('rpc', Buffer.alloc(FRAME_BYTES))
    quiet.send('rpc', Buffer.alloc(1))
    await all.promise
    isOver = true
    // One slice, plus the rest of the chunk that exhausted it, plus another slice if a turn starts midway.
    assert.ok(most <= 3 * TURN_BYTES, `${most} bytes of one peer in one turn`)
    assert.ok(most >= TURN_BYTES / 2, 'the peer did send a flood')
  })

  test('limits the number of channels of a peer that migrates repeatedly', async () => {
    const [node, mover] = await startPair({ peerLimits: { channelsPerPeerMax: 3 } })
    const heard = inbox(node)
    let channel = await mover.peers.open(targetOf(node))
    const all = [channel]
    for (let n = 0; n < 5; n++) all.push((channel = await mover.peers.move(channel, [node.address])))
    channel.send('rpc', Buffer.from('still here'))
    assert.deepEqual(await heard.until(1), ['still here'])
    await Promise.all(all.slice(0, 3).map(closing))
    assert.deepEqual(
      all.slice(3).map(({ closed }) => closed.aborted),
      [false, false, false],
    )
  })
}
