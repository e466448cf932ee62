import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Duplex } from 'node:stream'
import { describe, test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { FrameHandler, Peers } from '../../../../src/base/cluster/peer.ts'
import type { OutgoingRequest } from '../../../../src/rpc/call-types.ts'
import { PeerRpc } from '../../../../src/rpc/peer-rpc.ts'
import type { RawItem } from '../../../../src/rpc/raw-item.ts'
import type { RawJson } from '../../../../src/rpc/raw-json.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'
import { Channel } from '../../../../src/transport/peers/channel.ts'
import { fragmentHeader, Reassembly } from '../../../../src/transport/peers/fragments.ts'
import { DEFAULT_PEERS_LIMITS } from '../../../../src/transport/peers/peers-limits.ts'
import { TurnShare } from '../../../../src/transport/turn-share.ts'
import { CONTEXT } from '../../rpc/link-pair.ts'

const PACKET_BYTES = 1_448
const HOUR_MS = 3_600_000

/** Two channels with RPC on a link in simulated time. Like a kernel with large buffers, the link accepts any amount of data at once. */
class Link {
  readonly clock = new SimulatedClock()
  /** Methods that the far end has been asked to run, in order of arrival. */
  readonly served: string[] = []
  bytesPerMs = 64
  oneWayMs = 75
  isCut = false
  readonly near: { channel: Channel; rpc: PeerRpc }
  readonly far: { channel: Channel; rpc: PeerRpc }

  constructor() {
    const near: Duplex = this.#streamTo(() => far)
    const far: Duplex = this.#streamTo(() => near)
    this.near = this.#end(near, 'far')
    this.far = this.#end(far, 'near')
  }

  call(method: string, params: object = {}, options: Partial<OutgoingRequest> = {}): Promise<unknown> {
    const deadlineMs = this.clock.nowMs() + HOUR_MS
    return this.near.rpc.call(this.near.channel, { method, params, deadlineMs, context: CONTEXT, ...options })
  }

  /** Runs the clock until the promise settles. */
  async finish<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => (isSettled = true))
    assert.ok(await this.clock.runUntil(() => isSettled, HOUR_MS))
    return promise
  }

  async timed(promise: Promise<unknown>): Promise<number> {
    const beganMs = this.clock.nowMs()
    return (await this.finish(promise.then(() => this.clock.nowMs()))) - beganMs
  }

  #streamTo(other: () => Duplex): Duplex {
    let freeMs = 0
    return new Duplex({
      read() {},
      write: (chunk: Buffer, _encoding, done) => {
        for (let at = 0; at < chunk.length; at += PACKET_BYTES) {
          const packet = Buffer.from(chunk.subarray(at, at + PACKET_BYTES))
          freeMs = Math.max(freeMs, this.clock.nowMs()) + packet.length / this.bytesPerMs
          this.clock.after(freeMs + this.oneWayMs - this.clock.nowMs(), () => this.isCut || other().push(packet))
        }
        done()
      },
    })
  }

  #end(stream: Duplex, nodeId: string): { channel: Channel; rpc: PeerRpc } {
    const { clock } = this
    let onFrame: FrameHandler | undefined
    const peers = { handle: (_kind, handler) => void (onFrame = handler) } as Peers
    const rpc = new PeerRpc({
      clock,
      log: silentLogger,
      peers,
      serve: (method, params, _call, reply) => {
        this.served.push(method)
        const { bytes = 1, items = 0 } = JSON.parse(params?.text ?? '{}') as { bytes?: number; items?: number }
        if (method === 'echo') reply.resolve(params)
        else if (method !== 'hang') reply.resolve(items > 0 ? chunks(items, bytes) : 'x'.repeat(bytes))
        return { cancel: () => this.served.push(`cancel ${method}`) }
      },
    })
    rpc.start()
    const channel = new Channel({
      hasStreams: () => false,
      socket: stream,
      peer: { cluster: 'test', role: 'worker', nodeId },
      peerSerial: '01',
      remoteAddress: '192.0.2.1:8001',
      dialled: nodeId === 'far',
      clock,
      limits: DEFAULT_PEERS_LIMITS,
      share: new TurnShare(Infinity),
      onFrame: (from, _kind, payload) => onFrame?.(from, payload),
    })
    clock.every(DEFAULT_PEERS_LIMITS.checkMs, () => channel.checkAlive())
    return { channel, rpc }
  }
}

async function* chunks(items: number, bytes: number): AsyncGenerator<Uint8Array> {
  for (let i = 0; i < items; i++) yield new Uint8Array(bytes).fill(i)
}

/** Returns the first byte of each item. */
async function readAll(stream: Promise<unknown>): Promise<number[]> {
  const firstBytes: number[] = []
  for await (const item of (await stream) as AsyncIterable<RawItem>)
    firstBytes.push((item.content as Uint8Array)[0] as number)
  return firstBytes
}

const large = (bytes: number): object => ({ padding: 'x'.repeat(bytes) })

describe('a channel at 512 kbit/s with a round trip of 150 ms', () => {
  const transfers: Record<string, (link: Link) => Promise<unknown>> = {
    'one large response': (link) => link.call('text', { bytes: 1_000_000 }),
    'one large request': (link) => link.call('text', large(1_000_000)),
    'a stream': (link) => readAll(link.call('stream', { items: 4, bytes: 250_000 })),
  }
  for (const [name, transfer] of Object.entries(transfers)) {
    test(`fills the link with ${name} and lets small calls overtake it`, async () => {
      const link = new Link()
      const bulk = transfer(link).then(() => link.clock.nowMs())
      for (let i = 0; i < 25; i++) assert.ok((await link.timed(link.call('small'))) < 500)
      assert.ok((await link.finish(bulk)) < 1_000_000 / 64 / 0.9)
    })
  }

  test('delivers interleaved messages intact in both directions', async () => {
    const link = new Link()
    const sent = [5_000, 70_000, 200_001].map((bytes) => ({ text: randomBytes(bytes).toString('hex') }))
    const echoed = (await link.finish(Promise.all(sent.map((params) => link.call('echo', params))))) as RawJson[]
    assert.deepEqual(
      echoed.map(({ text }) => JSON.parse(text) as unknown),
      sent,
    )
  })

  test('starts with a small window again after a pause, because the link may have slowed down', async () => {
    const link = new Link()
    Object.assign(link, { bytesPerMs: 100_000, oneWayMs: 1 })
    await link.finish(link.call('text', { bytes: 4_000_000 }))
    await link.clock.run(500)
    link.bytesPerMs = 64
    void link.call('text', { bytes: 1_000_000 })
    for (let i = 0; i < 10; i++) assert.ok((await link.timed(link.call('small'))) < 500)
  })

  test('keeps a stream whose items take longer than its idle timeout, and ends it after its last item', async () => {
    const link = new Link()
    const stream = link.call('stream', { items: 3, bytes: 400_000 }, { deadlineMs: 2_000 })
    assert.deepEqual(await link.finish(readAll(stream)), [0, 1, 2])
  })

  test('closes if the link goes silent in the middle of a transfer', async () => {
    const link = new Link()
    const call = link.call('text', large(1_000_000))
    await link.clock.run(3_000)
    link.isCut = true
    assert.ok((await link.timed(assert.rejects(call, { code: 'P2P_TRANSPORT_CHANNEL_CLOSED' }))) < 8_000)
  })

  test('never lets an ordered request or a cancellation overtake a large request', async () => {
    const link = new Link()
    await link.finish(link.call('small'))
    const abort = new AbortController()
    const cancelled = assert.rejects(link.call('hang', large(50_000), { signal: abort.signal }))
    abort.abort()
    const ordered = [
      link.call('first', large(200_000), { isOrdered: true }),
      link.call('small', {}, { isOrdered: true }),
    ]
    await link.finish(Promise.all([cancelled, ...ordered]))
    assert.deepEqual(link.served.slice(1), ['hang', 'cancel hang', 'first', 'small'])
  })

  test('runs a waiting request as its own method after more methods than the heading table holds', async () => {
    const link = new Link()
    await link.finish(link.call('small'))
    const waiting = link.call('waiting', large(1_000_000))
    await link.finish(Promise.all([waiting, ...Array.from({ length: 1_100 }, (_, i) => link.call(`other${i}`))]))
    assert.equal(link.served.at(-1), 'waiting')
  })

  test('fails only the response that does not fit in the send queue', async () => {
    const link = new Link()
    for (let i = 0; i < 2; i++) void link.call('text', { bytes: 7_000_000 })
    await assert.rejects(link.finish(link.call('text', { bytes: 7_000_000 })), { code: 'P2P_TRANSPORT_OVERLOADED' })
    await link.finish(link.call('small'))
  })

  test('extends a deadline for a transfer only on request, and never for silence', async () => {
    const link = new Link()
    const within = (waitsForTransfer: boolean) => ({ deadlineMs: link.clock.nowMs() + 1_000, waitsForTransfer })
    const late = { code: 'P2P_RPC_DEADLINE_EXCEEDED' }
    await link.finish(link.call('echo', large(300_000), within(true)))
    await assert.rejects(link.finish(link.call('hang', large(300_000), within(true))), late)
    await assert.rejects(link.finish(link.call('echo', large(300_000), within(false))), late)
  })

  test('finishes a transfer on a retired channel before closing it', async () => {
    const link = new Link()
    const call = link.call('text', { bytes: 1_600_000 })
    for (const { channel } of [link.near, link.far]) channel.retire(20_000)
    await link.finish(call)
    await link.clock.run(20_000)
    assert.ok(link.near.channel.closed.aborted)
  })
})

test('rejects fragments that are malformed or would take too much memory', () => {
  const fragment = (lane: number, length: number, bytes: number): Buffer =>
    Buffer.concat([fragmentHeader(lane, 1, length), Buffer.alloc(bytes)])
  const add =
    (...fragments: Buffer[]) =>
    () => {
      const reassembly = new Reassembly({ frameBytesMax: 4_000, sendQueueBytesMax: 6_000 })
      for (const each of fragments) reassembly.add(each)
    }
  assert.throws(add(Buffer.alloc(5)), /no data/)
  assert.throws(add(fragment(1, 4_001, 1)), /too large/)
  assert.throws(add(fragment(1, 10, 6), fragment(1, 10, 6)), /beyond the end/)
  assert.throws(add(fragment(1, 4_000, 1), fragment(2, 4_000, 1)), /too many frames/)
  assert.throws(add(...[1, 2, 3, 4, 5, 6].map((lane) => fragment(lane, 2, 1))), /too many frames/)
  assert.doesNotThrow(add(fragment(1, 4_000, 4_000), fragment(2, 4_000, 1)))
})
