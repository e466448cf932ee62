import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, describe, test } from 'node:test'
import type { TLSSocket } from 'node:tls'
import { runTransportBench } from '../../../bench/transport.ts'
import type { PeerChannel } from '../../../src/base/cluster/peer.ts'
import { peersContract } from '../../contract/peers.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { createTestAuthority } from '../../unit/transport/certificates.ts'
import { openTls, readToEnd, startTestNode, type TestNode, type TestNodeOptions } from '../../unit/transport/nodes.ts'
import { dialId, requestChannel } from '../../unit/transport/scripted-peer.ts'

const authority = await createTestAuthority('test')
const material = await authority.issue({ nodeId: 'b' })
const nodes: TestNode[] = []
after(() => Promise.all(nodes.map((node) => node.stop())))

async function startNode(nodeId: string, options: TestNodeOptions = {}): Promise<TestNode> {
  const node = await startTestNode(authority, nodeId, { ...options, limits: { stopGraceMs: 50, ...options.limits } })
  nodes.push(node)
  return node
}

describe('frames on TLS', () => {
  peersContract()

  const PING = Buffer.from([0, 0, 0, 0, 3])
  const PONG = Buffer.from([0, 0, 0, 0, 4])
  const open = ({ port }: TestNode): Promise<TLSSocket> => openTls(port, { ALPNProtocols: ['p2p/2'], material })

  async function nextSignal(socket: TLSSocket): Promise<Buffer> {
    for (;;) {
      const frame = socket.read(PING.length) as Buffer | null
      if (frame) return frame
      await once(socket, 'readable')
    }
  }

  /** The pong proves that the node has received everything sent before the ping. */
  async function pingPong(socket: TLSSocket): Promise<void> {
    socket.write(PING)
    assert.deepEqual(await nextSignal(socket), PONG)
  }

  test('frames sent right after the response arrive', async () => {
    const a = await startNode('a')
    const b = await startNode('b')
    b.peers.onOpen((channel) => channel.send('rpc', Buffer.from('at '), Buffer.from('once')))
    const heard = new Promise((resolve) => a.peers.handle('rpc', (_channel, payload) => resolve(payload)))
    await a.peers.open({ addresses: [b.address] })
    assert.deepEqual(await heard, Buffer.from('at once'))
  })

  test('accepts a fragmented request followed by a frame', async () => {
    const a = await startNode('a')
    const heard = new Promise((resolve) => a.peers.handle('rpc', (_channel, payload) => resolve(payload)))
    const socket = await open(a)
    await new Promise((written) => socket.write('{"dial":', written))
    socket.write(`"${dialId(1)}"}\n\0\0\0\x02\x01hi`)
    assert.deepEqual(await heard, Buffer.from('hi'))
  })

  test('refuses an invalid request, and disconnects after an endless or missing one', async () => {
    const patient = await startNode('a', { clock: new ManualClock() })
    const answerTo = async (node: TestNode, text: string): Promise<string> => {
      const socket = await open(node)
      socket.write(text)
      return readToEnd(socket)
    }
    for (const text of ['GET / HTTP/1.1\r\n', 'null\n', '\n'])
      assert.match(await answerTo(patient, text), /"status":400/)
    assert.equal(await answerTo(patient, 'x'.repeat(4_096)), '')
    assert.equal(await answerTo(await startNode('a', { peerLimits: { dialTimeoutMs: 20 } }), ''), '')
    assert.deepEqual(patient.peers.list(), [])
  })

  test('reports the limit to an address with too many connections', async () => {
    const a = await startNode('a', { limits: { connectionsPerAddressMax: 1 } })
    await requestChannel(a, material)
    const { status, detail } = await requestChannel(a, material, { dial: dialId(2) })
    assert.match(`${status} ${detail}`, /^503 .*too many open connections/)
  })

  test('an idle channel stays open while the peer responds to pings, and can still be released', async () => {
    const clock = new ManualClock()
    const a = await startNode('a', { clock, peerLimits: { probeThresholds: { idleChecks: 2, responseChecks: 2 } } })
    const { stream } = await requestChannel(a, material)
    for (let i = 0; i < 3; i++) {
      await pingPong(stream)
      clock.advance(3_000)
      assert.deepEqual(await nextSignal(stream), PING)
      stream.write(PONG)
    }
    assert.equal(a.peers.release(a.peers.get('b') as PeerChannel), true)
    stream.destroy()
  })

  test('sends unsolicited keepalives to a busy sender, whose own ping would queue behind its frames', async () => {
    const clock = new ManualClock()
    const { stream } = await requestChannel(await startNode('a', { clock }), material)
    stream.write(Buffer.concat([Buffer.from([0, 1, 0, 0, 1]), Buffer.alloc(65_536)]))
    await pingPong(stream)
    clock.advance(1_000)
    assert.deepEqual(await nextSignal(stream), PING)
    clock.advance(1_000)
    await pingPong(stream)
    stream.destroy()
  })

  test('disconnects a peer that pings without reading before the pongs fill memory', async () => {
    const a = await startNode('a', { peerLimits: { sendQueueBytesMax: 1_024 } })
    const { stream } = await requestChannel(a, material)
    const { closed } = a.peers.get('b') as PeerChannel
    stream.write(Buffer.alloc(50_000_000, PING))
    await once(closed, 'abort')
    assert.match(closed.reason.message, /does not read/)
    stream.destroy()
  })
})

test('the benchmark runs', async () => {
  const rows = await runTransportBench({ rounds: 1, secondsPerRound: 0.05 })
  assert.ok(rows.every(({ rates }) => rates.length === 1 && (rates[0] as number) > 0))
})
