import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import type { Member, MemberEvent } from '../../../../src/base/cluster/member.ts'
import { PAUSE_WAIT_MS_MAX } from '../../../../src/base/services/planned-stop.ts'
import { OpenTunnels } from '../../../../src/gateway/index.ts'
import { type PausablePool, PlannedStops } from '../../../../src/runtime/host/planned-stops.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const SHOP = { db: {}, web: { uses: { db: 'db:sql' } }, proxy: { dependsOn: [{ service: 'web' }] }, blog: {} }

function world(specs: Record<string, object> = SHOP, clientNodes = ['n1']) {
  const clock = new ManualClock()
  const visitors = new OpenTunnels()
  const pools = Object.entries(specs).map(
    ([name, spec]) => ({ name, spec: { manifest: {}, ...spec }, readyIds: [`${name}#1`] }) as unknown as PausablePool,
  )
  const members = new Map<string, Member>()
  let listener = (_event: MemberEvent): void => {}
  const membership = {
    get: (nodeId: string) => members.get(nodeId),
    members: () => [...members.values()],
    onChange(added: typeof listener) {
      listener = added
      return () => {}
    },
  }
  const needs = { clock, nodeId: 'n1', membership, visitors, pools: () => pools }
  const awaited = new Map<string, readonly string[]>()
  const onAwaited = (pool: string, services: readonly string[]): void => void awaited.set(pool, services)
  const stops = new PlannedStops({
    ...needs,
    clientNodes: (service) => (service === 'db' ? clientNodes : []),
    onChange: () => {},
    onAwaited,
  })
  stops.start()
  const gossip = (nodeId: string, record: object, status = 'alive'): void => {
    const member = { status, record: { nodeId, services: [], ...record } } as unknown as Member
    members.set(nodeId, member)
    listener({ member, previous: undefined })
  }
  const blocked = (): string[] => Object.keys(specs).filter((name) => stops.isBlocked(name))
  return { clock, visitors, stops, gossip, pools, awaited, blocked }
}

test('a pause blocks the services in front, for a limited time', () => {
  const { clock, stops, blocked } = world()
  const end = stops.begin('db')
  assert.deepEqual([stops.names(), blocked()], [['db'], ['web', 'proxy']])
  end()
  assert.deepEqual([stops.names(), blocked()], [[], []])
  stops.begin('web')
  assert.deepEqual(blocked(), ['proxy'])
  clock.advance(PAUSE_WAIT_MS_MAX)
  assert.deepEqual([stops.names(), blocked()], [['web'], []])
})

test('an update blocks the services in front until it ends, on any node', () => {
  const { clock, stops, gossip, blocked } = world()
  const end = stops.begin('web', 'update')
  clock.advance(5 * PAUSE_WAIT_MS_MAX)
  assert.deepEqual([stops.names('update'), blocked()], [['web'], ['proxy']])
  end()

  const remote = world({ web: SHOP.web })
  remote.gossip('n2', { paused: ['db'], updating: ['db'] })
  remote.clock.advance(5 * PAUSE_WAIT_MS_MAX)
  assert.deepEqual(remote.blocked(), ['web'])
  gossip('n2', {})
  assert.deepEqual(blocked(), [])
})

test('a pause outlasts a crash of the node process, until the service is ready or the time is up', () => {
  const crashed = world()
  crashed.stops.begin('web')
  for (const end of ['ready', 'overdue']) {
    const { clock, stops, pools, awaited, blocked } = world()
    const setReady = (readyIds: string[]): void => {
      Object.assign(pools.find(({ name }) => name === 'web') as PausablePool, { readyIds })
      stops.update()
    }
    stops.inherit([...crashed.awaited.values()].flat())
    setReady([])
    assert.deepEqual([blocked(), awaited.get('proxy')], [['proxy'], ['web']])
    if (end === 'ready') setReady(['web#2'])
    else clock.advance(PAUSE_WAIT_MS_MAX)
    setReady([])
    assert.deepEqual([blocked(), awaited.get('proxy')], [[], []])
  }
})

test("a paused service waits for its clients' requests, but not forever", async () => {
  const { clock, visitors, stops } = world()
  const drained: string[] = []
  const pause = (service: string): (() => void) => {
    const end = stops.begin(service)
    void stops.drained(service)?.then(() => drained.push(service))
    return end
  }
  visitors.opened('proxy#1')
  const end = pause('db')
  await turn()
  assert.deepEqual(drained, [])
  visitors.closed('proxy#1')
  await turn()
  assert.deepEqual(drained, ['db'])
  end()
  visitors.opened('proxy#1')
  pause('web')
  clock.advance(10_000)
  await turn()
  assert.deepEqual(drained, ['db', 'web'])
})

test('a pause on another node blocks clients only while no instance is left and that node is online', () => {
  const { gossip, blocked } = world({ web: SHOP.web })
  const services = [{ name: 'db', health: 'healthy' }]
  gossip('n2', { services, paused: ['db'] })
  assert.deepEqual(blocked(), ['web'])
  gossip('n3', { services })
  assert.deepEqual(blocked(), [])
  gossip('n3', {})
  assert.deepEqual(blocked(), ['web'])
  gossip('n2', { paused: ['db'] }, 'dead')
  assert.deepEqual(blocked(), [])
})

test('a node acknowledges the pause of a service that it uses, once its requests have finished', async () => {
  const { visitors, stops, gossip } = world({ web: SHOP.web, proxy: SHOP.proxy })
  visitors.opened('proxy#1')
  gossip('n2', { paused: ['db', 'unused'] })
  await turn()
  assert.deepEqual(stops.acknowledged(), [])
  visitors.closed('proxy#1')
  await turn()
  assert.deepEqual(stops.acknowledged(), ['db'])
  gossip('n2', {})
  assert.deepEqual(stops.acknowledged(), [])
})

for (const [outcome, record, status, waitMs] of [
  ['acknowledges the pause', { acknowledgedPauses: ['db'] }, 'alive', 100],
  ['dies', { acknowledgedPauses: [] }, 'dead', 100],
  ['has used up the time', { acknowledgedPauses: [] }, 'alive', 5_000],
] as const) {
  test(`a paused service waits until the node of a client ${outcome}`, async () => {
    const { clock, stops, gossip } = world({ db: {} }, ['n2'])
    gossip('n2', { acknowledgedPauses: [] })
    stops.begin('db')
    const isDrainedAfter = (ms: number): Promise<unknown> => {
      clock.advance(ms)
      return Promise.race([stops.drained('db')?.then(() => true), turn(false)])
    }
    assert.equal(await isDrainedAfter(5_000), false)
    gossip('n2', record, status)
    assert.equal(await isDrainedAfter(waitMs), true)
  })
}
