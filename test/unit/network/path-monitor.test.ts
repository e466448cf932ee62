import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { Member, MemberStatus } from '../../../src/base/cluster/member.ts'
import type { PeerPath } from '../../../src/base/cluster/peer-paths.ts'
import { PathMonitor } from '../../../src/network/index.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'
import { createTestAuthority } from '../transport/certificates.ts'
import { NEVER, startTestNode, type TestNode } from '../transport/nodes.ts'

const authority = await createTestAuthority('test')

async function start(t: TestContext, nodeId: string): Promise<TestNode> {
  const peerLimits = { dialTimeoutMs: 60_000, probeThresholds: { idleChecks: 600, responseChecks: 600 } }
  const node = await startTestNode(authority, nodeId, { peerLimits, limits: { stopGraceMs: 50 } })
  t.after(node.stop)
  return node
}

/** Monitors the path from a node to `b`, which has no address until the test gives it one. */
async function monitor(t: TestContext, { nodeId, peers, log }: TestNode) {
  const clock = new ManualClock()
  const b = { addresses: [] as string[], status: 'alive' as MemberStatus }
  const member = (id: string, status: MemberStatus) =>
    ({ status, record: { nodeId: id, addresses: [] } }) as unknown as Member
  let published: PeerPath[] = []
  const gossip = {
    self: () => member(nodeId, 'alive'),
    members: () => [member(nodeId, 'alive'), member('b', b.status)],
    targetOf: () => ({ nodeId: 'b', addresses: b.addresses }),
    update: ({ paths = [] }: { paths?: PeerPath[] }) => void (published = paths),
  }
  const component = new PathMonitor({ peers, gossip, clock, random: systemRandom, log })
  await component.start(NEVER)
  t.after(() => component.stop())
  const reports = (expected: PeerPath[]): Promise<void> =>
    until(() => {
      clock.advance(2_000)
      return JSON.stringify(published) === JSON.stringify(expected)
    })
  return { b, reports }
}

test('reports an unreachable peer, then its relay, and moves the channel once an address works', async (t) => {
  const a = await start(t, 'a')
  const b = await start(t, 'b')
  const relay = await start(t, 'relay')
  const watched = await monitor(t, a)
  await assert.rejects(a.peers.open({ nodeId: 'b', addresses: [] }))
  await watched.reports([{ nodeId: 'b', state: 'unreachable' }])
  for (const { peers } of [a, b]) await peers.open({ addresses: [relay.address] })
  await watched.reports([{ nodeId: 'b', state: 'relayed', relay: 'relay' }])
  watched.b.addresses = [b.address]
  await watched.reports([])
  assert.equal(a.peers.get('b')?.remoteAddress, b.address)
})

test('reports a peer that can only be reached over its own connection, until it is dead or can be dialled', async (t) => {
  const a = await start(t, 'a')
  const b = await start(t, 'b')
  const watched = await monitor(t, a)
  const channel = await b.peers.open({ addresses: [a.address] })
  await watched.reports([{ nodeId: 'b', state: 'inbound' }])
  watched.b.status = 'dead'
  await watched.reports([])
  watched.b.status = 'alive'
  await watched.reports([{ nodeId: 'b', state: 'inbound' }])
  watched.b.addresses = [b.address]
  await watched.reports([])
  assert.equal(b.peers.get('a'), channel)
})

test('does not reopen a relayed channel that was released, and keeps reporting its relay', async (t) => {
  const a = await start(t, 'a')
  const b = await start(t, 'b')
  const relay = await start(t, 'relay')
  const watched = await monitor(t, a)
  for (const { peers } of [b, a]) await peers.open({ addresses: [relay.address] })
  const channel = await a.peers.open({ nodeId: 'b', addresses: [] })
  await watched.reports([{ nodeId: 'b', state: 'relayed', relay: 'relay' }])
  assert.ok(a.peers.release(channel))
  const open = t.mock.method(a.peers, 'open')
  for (let check = 0; check < 10; check++) await watched.reports([{ nodeId: 'b', state: 'relayed', relay: 'relay' }])
  assert.equal(open.mock.callCount(), 0)
})

for (const size of [4, 200]) {
  test(`tests the reverse direction of only three inbound channels in five minutes, among ${size} nodes`, async (t) => {
    const clock = new ManualClock()
    const members = Array.from(
      { length: size },
      (_, index) => ({ status: 'alive', record: { nodeId: `n${index}`, addresses: [] } }) as unknown as Member,
    )
    const direct = t.mock.fn(async () => ({ socket: { destroy: () => {} } }))
    const peers = { get: () => ({ dialled: false }), paths: { direct } } as unknown as TestNode['peers']
    const gossip = {
      self: () => members[0] as Member,
      members: () => members,
      targetOf: () => undefined,
      update: () => {},
    }
    const component = new PathMonitor({ peers, gossip, clock, random: systemRandom, log: silentLogger })
    await component.start(NEVER)
    t.after(() => component.stop())
    for (let check = 0; check < 150; check++) {
      clock.advance(2_000)
      await setImmediate()
    }
    assert.equal(direct.mock.callCount(), 3)
  })
}
