import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf } from '../../../src/base/errors.ts'
import type { Logger } from '../../../src/base/logging/log.ts'
import type { MemberEvent, ServiceRecord } from '../../../src/base/cluster/member.ts'
import type { PeerChannel } from '../../../src/base/cluster/peer.ts'
import { Gossip, type GossipOptions } from '../../../src/network/index.ts'
import { isRefused } from '../../../src/network/gossip-sender.ts'
import {
  SimulatedClock,
  SimulatedNetwork,
  SimulatedRandom,
  simulatedSigner,
  simulatedVerifier,
} from '../../../src/testing/index.ts'
import { TestRevocations } from '../transport/certificates.ts'

class World {
  readonly clock = new SimulatedClock()
  readonly network = new SimulatedNetwork(this.clock, new SimulatedRandom(1))
  readonly lines: string[] = []
  readonly refused = new Set<string>()
  /** Each node's revocation list. Node names are used as serials. */
  readonly revocations = new Map<string, TestRevocations>()
  readonly #machines = new Set<string>()

  async node(nodeId: string, options: Partial<GossipOptions> = {}) {
    const node = this.boot(nodeId, options)
    await node.gossip.start(new AbortController().signal)
    return node
  }

  /** Creates a node that can be dialled but has not started gossip. */
  boot(nodeId: string, options: Partial<GossipOptions> = {}) {
    const role = options.role ?? 'worker'
    const identity = { cluster: 'test', role, nodeId }
    const address = `${nodeId}:8001`
    if (!this.#machines.has(nodeId)) this.network.add(identity, [address])
    this.#machines.add(nodeId)
    const peers = this.network.boot(nodeId)
    const line = (message: string): void => void this.lines.push(`${nodeId}: ${message}`)
    const revocations = new TestRevocations()
    this.revocations.set(nodeId, revocations)
    const log: Logger = { debug: () => {}, info: line, warning: line, error: line, critical: line, child: () => log }
    const gossip = new Gossip(
      {
        peers,
        clock: this.network.nodeOf(nodeId).host.clock(),
        random: new SimulatedRandom(nodeId.charCodeAt(0)),
        log,
        signer: simulatedSigner(identity),
        verifier: {
          verify(...signed) {
            const signer = simulatedVerifier.verify(...signed)
            return signer && revocations.isRevoked(signer.nodeId) ? undefined : signer
          },
        },
        revocations,
        interfaces: () => [],
        refuseProcess: ({ peer }) => void this.refused.add(peer.nodeId),
      },
      {
        nodeId,
        role,
        cluster: () => 'test',
        softwareVersion: '4.0.0',
        record: { addresses: [address], certificateSerial: nodeId },
        seeds: [],
        intervalMsMin: 5_000,
        intervalMsMax: 30_000,
        compressionEnabled: true,
        compressionThresholdBytes: 512,
        ...options,
      },
    )
    return { gossip, peers }
  }

  async pair() {
    const a = await this.node('a', { role: 'coordinator' })
    const b = await this.node('b', { seeds: ['a:8001'] })
    await this.until(() => a.gossip.members().length === 2 && b.gossip.members().length === 2)
    return { a, b }
  }

  async until(condition: () => boolean): Promise<void> {
    assert.ok(await this.clock.runUntil(condition, 60_000), 'timed out after a minute')
  }
}

test('lists only itself at first, and both nodes in ID order after a join', async () => {
  const world = new World()
  const { gossip } = await world.node('a')
  assert.deepEqual(
    gossip.members().map((m) => [m.record.nodeId, m.status]),
    [['a', 'alive']],
  )
  const { gossip: b } = await world.node('b', { seeds: ['a:8001'] })
  await world.until(() => gossip.get('b') !== undefined && b.get('a') !== undefined)
  assert.deepEqual(
    b.members().map((m) => m.record.nodeId),
    ['a', 'b'],
  )
  assert.deepEqual(b.targetOf('a'), { nodeId: 'a', addresses: ['a:8001'] })
  assert.equal(b.targetOf('nobody'), undefined)
  assert.equal(b.get('nobody'), undefined)
})

test('counts a node below the version floor as dead and refuses it, until it runs a later release', async () => {
  const world = new World()
  const a = await world.node('a', { role: 'coordinator' })
  const changes: string[] = []
  a.gossip.onChange(({ member, previous }) => {
    if (member.status !== previous) changes.push(`${member.record.nodeId} ${previous} ${member.status}`)
  })
  await world.node('previous', { seeds: ['a:8001'], softwareVersion: '3.20.0' })
  await world.clock.run(1_000)
  const old = await world.node('old', { seeds: ['a:8001'], softwareVersion: '3.19.2' })
  await world.clock.run(30_000)
  assert.deepEqual([...world.refused], ['old'])
  assert.deepEqual(changes.splice(0), ['previous undefined alive', 'old undefined dead'])

  await old.gossip.stop()
  world.network.kill('old', 'killed')
  world.refused.clear()
  await world.node('old', { seeds: ['a:8001'] })
  await world.clock.run(30_000)
  assert.deepEqual([changes, [...world.refused]], [['old dead alive'], []])
})

test('adds a peer that dialled before gossip started', async () => {
  const world = new World()
  const a = world.boot('a', { role: 'coordinator' })
  const b = await world.node('b', { seeds: ['a:8001'] })
  // Long enough for b to start an exchange on each attempt and then back off for several seconds.
  await world.until(() => a.peers.list().length === 1)
  await world.clock.run(3_000)
  await a.gossip.start(new AbortController().signal)
  assert.ok(await world.clock.runUntil(() => a.gossip.get('b') !== undefined && b.gossip.get('a') !== undefined, 100))
})

test('propagates a record change within a second and notifies listeners', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const events: MemberEvent[] = []
  a.gossip.onChange((event) => events.push(event))
  const before = b.gossip.self().record.recordVersion
  b.gossip.update({ labels: { zone: 'cellar' } })
  assert.equal(b.gossip.self().record.labels.zone, 'cellar', 'the local view changes immediately')
  await world.clock.run(1_000)
  assert.equal(a.gossip.get('b')?.record.labels.zone, 'cellar')
  assert.ok((a.gossip.get('b')?.record.recordVersion ?? 0) > before)
  assert.deepEqual(
    events.map((e) => [e.member.record.nodeId, e.previous, e.member.status]),
    [['b', 'alive', 'alive']],
  )
})

test('coalesces rapid changes into a few signed announcements', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const versions = new Set<number>()
  a.gossip.onChange(({ member }) => versions.add(member.record.recordVersion))
  for (let i = 1; i <= 100; i++) b.gossip.update({ labels: { i: String(i) } })
  await world.clock.run(1_000)
  assert.equal(a.gossip.get('b')?.record.labels.i, '100')
  assert.ok(versions.size <= 2, `${versions.size} versions`)
})

test('does not announce an update that changes nothing', async () => {
  const world = new World()
  const { b } = await world.pair()
  await world.clock.run(1_000)
  const { recordVersion } = b.gossip.self().record
  b.gossip.update({ addresses: ['b:8001'] })
  await world.clock.run(1_000)
  assert.equal(b.gossip.self().record.recordVersion, recordVersion)
})

test('rejects a record that other nodes would reject and leaves the old one unchanged', async () => {
  const world = new World()
  const { b } = await world.pair()
  const before = b.gossip.self().record
  assert.throws(
    () => b.gossip.update({ labels: { big: 'x'.repeat(300) } }),
    (error) => codeOf(error) === 'P2P_NETWORK_RECORD_INVALID',
  )
  assert.equal(b.gossip.self().record, before)
})

test('starts with too many methods for its record, warns once, and advertises the rest once they fit', async () => {
  const world = new World()
  const { a } = await world.pair()
  const services = (count: number): ServiceRecord[] =>
    Array.from({ length: count }, (_, i) => ({
      name: `shop${i}`,
      version: '1',
      description: '',
      health: 'healthy',
      methods: Array.from({ length: 60 }, (__, n) => `list_customer_orders_${n}`),
    }))
  const { gossip } = await world.node('c', {
    seeds: ['a:8001'],
    record: { addresses: ['c:8001'], services: services(30) },
  })
  const toldBy = (count: number) =>
    a.gossip.get('c')?.record.services.filter((one) => !one.hasMoreMethods).length === count
  await world.until(() => a.gossip.get('c')?.record.services.length === 30 && !toldBy(30))
  gossip.update({ services: services(25) })
  await world.clock.run(10_000)
  gossip.update({ services: services(3) })
  await world.until(() => toldBy(3))
  await world.clock.run(10_000)
  assert.equal(world.lines.filter((line) => line.includes('Too many methods to fit')).length, 1)
})

test('increases record versions across a restart, even if the clock was set back', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const first = b.gossip.self().record.recordVersion
  world.network.kill('b', 'killed')
  world.network.nodeOf('b').host.jumpWall(-3_600_000)
  await world.until(() => a.gossip.get('b')?.status === 'dead')
  const again = await world.node('b', { seeds: ['a:8001'], record: { addresses: ['b:8001'], labels: { life: '2' } } })
  assert.ok(again.gossip.self().record.recordVersion < first, 'the node cannot detect this on its own')
  await world.until(() => a.gossip.get('b')?.record.labels.life === '2')
  assert.equal(a.gossip.get('b')?.status, 'alive')
  assert.ok((a.gossip.get('b')?.record.recordVersion ?? 0) > first)
})

test('never sees a restarting node as left without its last record', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const seen: unknown[] = []
  a.gossip.onChange(
    ({ member: { status, record } }) => status === 'left' && seen.push([record.isRestarting, record.paused]),
  )
  b.gossip.update({ paused: ['db'] })
  b.gossip.update({ paused: ['db', 'web'] })
  void b.gossip.leave({ isRestarting: true })
  await world.until(() => seen.length > 0)
  assert.deepEqual(seen[0], [true, ['db', 'web']])
})

test('marks a leaving node as left immediately', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  let hasLeft = false
  const leaving = b.gossip.leave().then(() => {
    hasLeft = true
  })
  await world.until(() => a.gossip.get('b')?.status === 'left')
  await world.until(() => hasLeft)
  await leaving
  await b.gossip.stop()
  await world.clock.run(60_000)
  assert.equal(a.gossip.get('b')?.status, 'left')
  assert.ok(!world.lines.some((line) => line.includes('Member is dead')))
})

test('removes a dead, revoked member on each node that knows of the revocation, and never re-adds it', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  await world.node('sold', { seeds: ['a:8001'] })
  await world.until(() => [a, b].every(({ gossip }) => gossip.get('sold')?.status === 'alive'))
  const events: string[] = []
  a.gossip.onChange(({ member, isRemoved }) => events.push(`${member.record.nodeId} ${member.status} ${isRemoved}`))
  world.network.kill('sold', 'killed')
  await world.until(() => [a, b].every(({ gossip }) => gossip.get('sold')?.status === 'dead'))
  world.revocations.get('a')?.revoke('sold')
  assert.equal(a.gossip.get('sold'), undefined)
  assert.equal(events.at(-1), 'sold dead true')
  await world.clock.run(120_000)
  assert.deepEqual(
    [a, b].map(({ gossip }) => gossip.members().length),
    [2, 3],
  )
  world.revocations.get('b')?.revoke('sold')
  assert.equal(a.gossip.viewHash(), b.gossip.viewHash())
})

test('removes a live revoked member as soon as it dies', async () => {
  const world = new World()
  const { a } = await world.pair()
  world.revocations.get('a')?.revoke('b')
  assert.equal(a.gossip.get('b')?.status, 'alive')
  world.network.kill('b', 'killed')
  await world.until(() => a.gossip.get('b') === undefined)
})

test('drops a removed machine within seconds, even if no other node still knows it', async () => {
  const world = new World()
  const { a } = await world.pair()
  const others = Array.from({ length: 40 }, (_, i) => `w${i}`)
  for (const nodeId of others) await world.node(nodeId, { seeds: ['a:8001'] })
  for (const nodeId of ['b', ...others]) world.revocations.get(nodeId)?.revoke('sold')
  await world.node('sold', { seeds: ['a:8001'] })
  await world.until(() => a.gossip.members().length === 43)
  world.network.kill('sold', 'silent')
  world.revocations.get('a')?.revoke('sold')
  assert.equal(a.gossip.get('sold')?.status, 'alive')
  assert.ok(await world.clock.runUntil(() => a.gossip.get('sold') === undefined, 25_000))
})

test('leaves immediately when there are no other members', async () => {
  const world = new World()
  const { gossip } = await world.node('a')
  await gossip.leave()
  await gossip.stop()
  await gossip.stop()
})

test('dials the seeds indefinitely without a coordinator and logs it once', async () => {
  const world = new World()
  const { gossip } = await world.node('b', { seeds: ['a:8001'] })
  await world.clock.run(600_000)
  assert.equal(world.lines.filter((line) => line.includes('No coordinator is reachable')).length, 1)
  await world.node('a', { role: 'coordinator' })
  await world.clock.run(12_000)
  assert.equal(gossip.get('a')?.status, 'alive')
  assert.equal(world.lines.filter((line) => line.includes('Reconnected to a coordinator')).length, 1)
})

test('cancels timers and dials on stop', async () => {
  const world = new World()
  const { gossip } = await world.node('b', { seeds: ['a:8001'] })
  await world.clock.run(5_000)
  await gossip.stop()
  const lines = world.lines.length
  await world.clock.run(60_000)
  assert.equal(world.lines.length, lines)
})

test('counts and drops malformed frames and frames from another cluster', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const channel = b.peers.get('a') as PeerChannel
  const before = a.gossip.members()
  const send = (...bytes: number[]): void => channel.send('gossip', Uint8Array.from(bytes))
  send()
  send(9, 0, 4, 0x74, 0x65, 0x73, 0x74)
  send(1, 0, 3, 0x61, 0x61, 0x61)
  send(1, 1, 4, 0x74, 0x65, 0x73, 0x74, 0xff, 0xff, 0xff, 0x7f, 0)
  channel.send('gossip', new Uint8Array(70_000))
  await world.clock.run(100)
  assert.deepEqual(a.gossip.stats().dropped, { malformed: 2, oversized: 1, version: 1, cluster: 1, record: 0 })
  assert.deepEqual(a.gossip.members(), before)
})

test('keeps notifying other listeners when one throws', async () => {
  const world = new World()
  const { a, b } = await world.pair()
  const heard: string[] = []
  a.gossip.onChange(() => {
    throw new Error('broken listener')
  })
  const unregister = a.gossip.onChange(({ member }) => heard.push(member.record.nodeId))
  b.gossip.update({ labels: { x: '1' } })
  await world.clock.run(1_000)
  assert.deepEqual(heard, ['b'])
  unregister()
  b.gossip.update({ labels: { x: '2' } })
  await world.clock.run(1_000)
  assert.deepEqual(heard, ['b'])
})

test('detects a refused dial in nested errors', () => {
  const refused = Object.assign(new Error('connect ECONNREFUSED 127.0.0.1:1'), { code: 'ECONNREFUSED' })
  const wrapped = new Error('outer', {
    cause: new AggregateError([new Error('timeout'), new Error('x', { cause: refused })]),
  })
  assert.equal(isRefused(refused), true)
  assert.equal(isRefused(wrapped), true)
  assert.equal(isRefused(new Error('timeout')), false)
  assert.equal(isRefused('ECONNREFUSED'), false)
  const circle = new Error('circle')
  circle.cause = circle
  assert.equal(isRefused(circle), false)
})

test('dials the configured address of a coordinator that announces only an unreachable one', async () => {
  const world = new World()
  await world.node('a', { role: 'coordinator', record: { addresses: ['172.31.0.10:8001'], certificateSerial: 'a' } })
  const { gossip } = await world.node('b', { seeds: ['down:8001', 'a:8001'] })
  await world.until(() => gossip.get('a') !== undefined)
  assert.deepEqual(gossip.reachedSeeds(), [{ address: 'a:8001', nodeId: 'a' }])
  assert.deepEqual(gossip.targetOf('a')?.addresses, ['a:8001', '172.31.0.10:8001', 'down:8001'])
})

test('stops reporting a seed that its coordinator has left, but keeps one that still reaches it', async (t) => {
  const world = new World()
  const a = await world.node('a', { role: 'coordinator' })
  const { gossip, peers } = await world.node('b', { seeds: ['a:8001'] })
  await world.until(() => gossip.get('a') !== undefined)
  let changes = 0
  gossip.onSeedsChange(() => changes++)
  const moveTo = async (address: string) => {
    a.gossip.update({ addresses: [address] })
    await world.until(() => gossip.get('a')?.record.addresses[0] === address)
    await world.clock.run(15_000)
    return gossip.reachedSeeds().map((seed) => seed.address)
  }
  assert.deepEqual(await moveTo('172.31.0.10:8001'), ['a:8001'])
  t.mock.method(peers, 'open', () => Promise.reject(new Error('no route to host')))
  assert.deepEqual(await moveTo('172.31.0.11:8001'), [])
  assert.equal(changes, 1)
  assert.deepEqual(gossip.targetOf('a')?.addresses, ['172.31.0.11:8001', 'a:8001'])
  assert.deepEqual(await moveTo('a:8001'), ['a:8001'])
})

test('an idle node wakes about once per probe, and not for the timeout of an answered probe', async (t) => {
  const world = new World()
  await world.pair()
  await world.clock.run(120_000)
  const after = world.clock.after.bind(world.clock)
  let fired = 0
  t.mock.method(world.clock, 'after', (delayMs: number, fn: () => void) =>
    after(delayMs, () => {
      // Shorter timers deliver frames in the simulated network.
      if (delayMs >= 100) fired++
      fn()
    }),
  )
  await world.clock.run(100_000)
  assert.ok(fired >= 180 && fired <= 240, `${fired} timers fired on two nodes in 100 s`)
})

test('logs each new worker once in the whole cluster', async () => {
  const world = new World()
  const nodes = [await world.node('a', { role: 'coordinator' })]
  for (const nodeId of 'bcde') nodes.push(await world.node(nodeId, { seeds: ['a:8001'] }))
  await world.until(() => nodes.every(({ gossip }) => gossip.members().length === nodes.length))
  const loggers = world.lines.filter((line) => line.endsWith('Member discovered')).map((line) => line[0])
  // Each worker logs only the coordinator.
  assert.equal(loggers.sort().join(''), 'aaaabcde')
})
