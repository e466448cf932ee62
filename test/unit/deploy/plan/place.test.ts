import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchPlanner, formatRow } from '../../../../bench/planner.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { AWAY_GRACE_MS, place, type Placement, type PlanNode } from '../../../../src/deploy/plan/index.ts'
import { deployment, GIB, node, nodes } from './fixture.ts'
import { fc } from '../../../support/fast-check.ts'

type Placed = { service: string; nodeId: string; instances: number }[]

function placedBy(placement: Placement): Placed {
  return placement.services.flatMap(({ service, nodes: at }) =>
    [...at].map(([nodeId, instances]) => ({ service, nodeId, instances })),
  )
}

function counts(placement: Placement, service = 'shop'): Record<string, number> {
  const found = placement.services.find((each) => each.service === service)
  return Object.fromEntries([...(found?.nodes ?? [])].sort())
}

function one(fields: Partial<Deployment>, list: PlanNode[], placed: Placed = []): Placement {
  return place({ deployments: [deployment(fields)], nodes: list, placed })
}

test('limits instances per node to the number it can report, and explains the limit', () => {
  const placement = one({ count: 300 }, nodes(1))
  assert.deepEqual(counts(placement), { n1: 256 })
  assert.deepEqual(placement.services[0]?.problems, [
    'Cannot place 44 of 300 instances of shop.',
    'The limit is 256 per node (perNodeMax), and n1 is at that limit. Add a node.',
  ])
})

test('spreads instances across all nodes before doubling up', () => {
  assert.deepEqual(counts(one({ count: 3 }, nodes(3))), { n1: 1, n2: 1, n3: 1 })
  assert.deepEqual(Object.values(counts(one({ count: 5 }, nodes(3)))).sort(), [1, 2, 2])
})

test('spreads across the values of a label first', () => {
  const racks = [
    node('a1', { labels: { rack: 'a' } }),
    node('a2', { labels: { rack: 'a' } }),
    node('a3', { labels: { rack: 'a' } }),
    node('b1', { labels: { rack: 'b' } }),
  ]
  const at = counts(one({ count: 4, placement: { labels: {}, spreadBy: 'rack' } }, racks))
  assert.equal(at.b1, 2)
})

test('places the next instance on the least loaded node', () => {
  const big = deployment({ service: 'big', reserve: { memoryMb: 4_096, cpus: 2 } })
  const { services } = place({ deployments: [deployment(), big], nodes: nodes(2), placed: [] })
  const [shop, other] = services.map(({ nodes: at }) => [...at.keys()][0])
  assert.notEqual(shop, other)
})

test('uses each port once per node, placing elsewhere or naming the owner on a conflict', () => {
  const shop = deployment({ service: 'shop', ports: [9_090] })
  const spare = deployment({ service: 'spare', ports: [9_091, 9_090] })
  const both = place({ deployments: [shop, spare], nodes: nodes(2), placed: [] })
  assert.deepEqual({ ...counts(both), ...counts(both, 'spare') }, { n1: 1, n2: 1 })

  const pinned = { ...spare, placement: { labels: { node: 'n1' } } }
  const placed = [{ service: 'shop', nodeId: 'n1', instances: 1 }]
  const [, told] = place({ deployments: [shop, pinned], nodes: nodes(2), placed }).services
  assert.deepEqual(told?.problems, [
    'Cannot place 1 of 1 instance of spare.',
    'Port 9090 on n1 is in use by shop.',
    'Change one of the ports under `ports` (0 means any free port), or add a node.',
    "n2 has no label node=n1. Add the label to a suitable node's configuration, or require different labels.",
  ])

  const twice = one({ count: 2, ports: [9_090] }, nodes(1))
  assert.match(
    twice.services[0]?.problems.join(' ') ?? '',
    /Port 9090 on n1 is in use by another instance of this service\./,
  )
  const own = one({ ports: [8_001] }, nodes(1, { port: 8_001 }))
  assert.match(own.services[0]?.problems.join(' ') ?? '', /Port 8001 on n1 is in use by the node itself\./)
  const local = one({ count: 'every', ports: [9_090] }, nodes(2, { isLocal: true }))
  assert.match(
    local.services[0]?.problems.join(' ') ?? '',
    /in use by another instance of this service on n1, which is on the same machine\./,
  )
})

test('gives every node the role and node labels', () => {
  const list = [...nodes(2), node('c1', { role: 'coordinator' })]
  assert.deepEqual(counts(one({ placement: { labels: { role: 'coordinator' } } }, list)), { c1: 1 })
  assert.deepEqual(counts(one({ placement: { labels: { node: 'n2' } } }, list)), { n2: 1 })
  const liar = node('x', { labels: { role: 'coordinator' } })
  assert.deepEqual(counts(one({ placement: { labels: { role: 'coordinator' } } }, [liar])), {})
})

test('places "every" on all nodes with matching labels, including new nodes', () => {
  const list = [node('n1', { labels: { gpu: 'yes' } }), node('n2'), node('n3', { labels: { gpu: 'yes' } })]
  const rule = { count: 'every' as const, placement: { labels: { gpu: 'yes' } } }
  const first = one(rule, list)
  assert.deepEqual(counts(first), { n1: 1, n3: 1 })
  const joined = one(rule, [...list, node('n4', { labels: { gpu: 'yes' } })], placedBy(first))
  assert.deepEqual(counts(joined), { n1: 1, n3: 1, n4: 1 })
  assert.equal(joined.services[0]?.wanted, 3)
})

test('keeps instances on suspected or briefly offline nodes but adds none', () => {
  const placed = [{ service: 'shop', nodeId: 'n1', instances: 1 }]
  for (const status of ['suspect', 'dead', 'left'] as const) {
    const list = [node('n1', { status, awayForMs: AWAY_GRACE_MS - 1 }), node('n2')]
    assert.deepEqual(counts(one({ count: 1 }, list, placed)), { n1: 1 }, status)
    assert.deepEqual(counts(one({ count: 2 }, list, placed)), { n1: 1, n2: 1 }, status)
  }
})

test('uses a node that rejects its plan only as a last resort', () => {
  const placed = [{ service: 'shop', nodeId: 'n1', instances: 1 }]
  const list = [node('n1', { planFailure: 'no room on its disk' }), node('n2')]
  assert.deepEqual(counts(one({ count: 1 }, list, placed)), { n1: 1 })
  assert.deepEqual(counts(one({ count: 3 }, list)), { n2: 3 })
  assert.deepEqual(counts(one({ count: 2, placement: { labels: {}, perNodeMax: 1 } }, list)), { n1: 1, n2: 1 })
  const job = { kind: 'cron', schedule: '0 * * * *', timeZone: 'UTC', retries: 0 } as const
  assert.deepEqual(counts(one({ job }, list, placed)), { n2: 1 })
})

test("reschedules a dead node's instances after the grace period, and reports when that is due", () => {
  const placed = [{ service: 'shop', nodeId: 'n1', instances: 1 }]
  const away = (awayForMs: number) => [node('n1', { status: 'dead', awayForMs }), node('n2')]
  assert.equal(one({}, away(20_000), placed).nextMs, AWAY_GRACE_MS - 20_000)
  assert.deepEqual(counts(one({}, away(AWAY_GRACE_MS), placed)), { n2: 1 })
  assert.equal(one({}, away(AWAY_GRACE_MS), placed).nextMs, undefined)
})

test('lets a returning node keep only the instances that were not rescheduled', () => {
  const placed = [{ service: 'shop', nodeId: 'n1', instances: 1 }]
  const alone = one({}, [node('n1', { status: 'dead', awayForMs: AWAY_GRACE_MS })], placed)
  assert.deepEqual(counts(alone), {})
  assert.deepEqual(counts(one({}, nodes(1), placedBy(alone))), { n1: 1 })
  const moved = one({}, [node('n1', { status: 'dead', awayForMs: AWAY_GRACE_MS }), node('n2')], placed)
  assert.deepEqual(counts(one({}, nodes(2), placedBy(moved))), { n2: 1 })
})

test('treats an unlisted node as gone immediately', () => {
  assert.deepEqual(counts(one({}, nodes(1), [{ service: 'shop', nodeId: 'gone', instances: 1 }])), { n1: 1 })
})

test('scales down offline nodes first, then the nodes with the most instances', () => {
  const placed = ['n1', 'n2', 'n3'].map((nodeId) => ({ service: 'shop', nodeId, instances: nodeId === 'n3' ? 2 : 1 }))
  const list = [node('n1', { status: 'dead', awayForMs: 1 }), node('n2'), node('n3')]
  assert.deepEqual(counts(one({ count: 3 }, list, placed)), { n2: 1, n3: 2 })
  assert.deepEqual(counts(one({ count: 2 }, list, placed)), { n2: 1, n3: 1 })
})

test('places no instances for a stopped service', () => {
  const { services } = one({ count: 'every', isStopped: true }, nodes(2), [
    { service: 'shop', nodeId: 'n1', instances: 1 },
  ])
  assert.deepEqual(services, [{ service: 'shop', nodes: new Map(), wanted: 0, problems: [] }])
})

test('places at most one job run per node', () => {
  const job = { kind: 'once' as const, retries: 0 }
  assert.deepEqual(counts(one({ count: 3, job }, nodes(2))), { n1: 1, n2: 1 })
})

test('explains why instances cannot be placed and how to fix it', () => {
  const list = [
    node('n1'),
    node('n2', { labels: { disk: 'ssd' }, capacity: { cpus: 4, memoryBytes: GIB / 4 } }),
    node('n3', { labels: { disk: 'ssd' }, isDraining: true }),
    node('n4', { labels: { disk: 'ssd' }, status: 'dead', awayForMs: AWAY_GRACE_MS }),
    node('n5', { labels: { disk: 'ssd' } }),
    node('n6', { labels: { disk: 'ssd' }, status: 'suspect' }),
    node('n7', { labels: { disk: 'ssd' }, capacity: { cpus: 0.5, memoryBytes: 8 * GIB } }),
  ]
  const rule = { count: 3, reserve: { memoryMb: 512, cpus: 1 }, placement: { labels: { disk: 'ssd' }, perNodeMax: 1 } }
  assert.deepEqual(one(rule, list).services[0]?.problems, [
    'Cannot place 2 of 3 instances of shop.',
    "n1 has no label disk=ssd. Add the label to a suitable node's configuration, or require different labels.",
    'n2 lacks 256 MB of memory (it needs 512, 256 free).',
    'n7 lacks 0.5 cores (it needs 1, 0.5 free).',
    'Add a node, stop another service, or lower `memory` or `cpus`.',
    'The limit is 1 per node (perNodeMax), and n5 is at that limit. Raise the limit or add a node.',
    'n3 is being drained. Run p2p undrain n3.',
    'n6 is not responding.',
    'n4 is offline. Start it again.',
  ])
  assert.deepEqual(one({}, []).services[0]?.problems, ['Cannot place shop: the cluster has no nodes. Add a node.'])
  assert.equal(
    one({ count: 'every', placement: { labels: { a: 'b' } } }, nodes(5)).services[0]?.problems.join(' '),
    "shop should run on every eligible node, but no node is eligible. n1, n2, n3 and 2 more have no label a=b. Add the label to a suitable node's configuration, or require different labels.",
  )
  assert.deepEqual(one({ count: 2 }, nodes(2)).services[0]?.problems, [])
})

const NODE = fc.record({
  nodeId: fc.constant(''),
  role: fc.constantFrom('worker' as const, 'coordinator' as const),
  labels: fc.record({ rack: fc.constantFrom('a', 'b', 'c'), disk: fc.constantFrom('ssd', 'hdd') }),
  capacity: fc.record({
    cpus: fc.integer({ min: 1, max: 8 }),
    memoryBytes: fc.integer({ min: 1, max: 8 }).map((n) => n * GIB),
  }),
  status: fc.constantFrom(
    'alive' as const,
    'alive' as const,
    'alive' as const,
    'suspect' as const,
    'dead' as const,
    'left' as const,
  ),
  awayForMs: fc.integer({ min: 0, max: 60_000 }),
  isDraining: fc.constantFrom(false, false, false, true),
})
const NODES = fc
  .array(NODE, { minLength: 1, maxLength: 8 })
  .map((list) => list.map((each, i) => ({ ...each, nodeId: `n${i}` })))
const DEPLOYMENTS = fc
  .array(
    fc.record({
      count: fc.oneof(fc.integer({ min: 0, max: 10 }), fc.constant('every' as const)),
      placement: fc.record(
        {
          labels: fc.constantFrom<Record<string, string>[]>({}, {}, { disk: 'ssd' }, { rack: 'a' }),
          spreadBy: fc.constant('rack'),
          perNodeMax: fc.integer({ min: 1, max: 3 }),
        },
        { requiredKeys: ['labels'] },
      ),
      reserve: fc.record({ memoryMb: fc.constantFrom(0, 256, 1_024, 3_000), cpus: fc.constantFrom(0, 0.1, 0.5, 1, 2) }),
    }),
    { maxLength: 6 },
  )
  .map((list) => list.map((fields, i) => deployment({ ...fields, service: `s${i}` })))

function reserved(placement: Placement, deployments: Deployment[], nodeId: string): { cpus: number; memoryMb: number } {
  let cpus = 0
  let memoryMb = 0
  for (const [i, { nodes: at }] of placement.services.entries()) {
    const { reserve } = deployments[i] as Deployment
    cpus += reserve.cpus * (at.get(nodeId) ?? 0)
    memoryMb += reserve.memoryMb * (at.get(nodeId) ?? 0)
  }
  return { cpus, memoryMb }
}

test('respects capacity, per-node limits and eligibility', () => {
  fc.assert(
    fc.property(NODES, DEPLOYMENTS, (list, deployments) => {
      const placement = place({ deployments, nodes: list, placed: [] })
      for (const each of list) {
        const { cpus, memoryMb } = reserved(placement, deployments, each.nodeId)
        assert.ok(cpus <= each.capacity.cpus + 1e-9 && memoryMb * 1_048_576 <= each.capacity.memoryBytes)
      }
      for (const [i, { nodes: at, wanted, problems }] of placement.services.entries()) {
        const { count, placement: rule } = deployments[i] as Deployment
        const max = count === 'every' ? 1 : (rule.perNodeMax ?? Infinity)
        let total = 0
        for (const [nodeId, instances] of at) {
          const each = list.find((other) => other.nodeId === nodeId) as PlanNode
          assert.ok(instances <= max && each.status === 'alive' && !each.isDraining)
          for (const [name, value] of Object.entries(rule.labels)) assert.equal(each.labels[name], value)
          total += instances
        }
        assert.ok(total <= wanted)
        assert.equal(problems.length > 0, total < wanted || (count === 'every' && wanted === 0))
      }
    }),
    { numRuns: 300 },
  )
})

test('places as many instances of a single service as fit', () => {
  fc.assert(
    fc.property(NODES, DEPLOYMENTS, (list, [first]) => {
      if (!first) return
      const { services } = place({ deployments: [first], nodes: list, placed: [] })
      const fitting = list.filter(
        (each) =>
          each.status === 'alive' &&
          !each.isDraining &&
          Object.entries(first.placement.labels).every(([name, value]) => each.labels[name as 'disk'] === value),
      )
      const most = fitting.reduce((sum, { capacity }) => {
        const byCpu = first.reserve.cpus === 0 ? Infinity : Math.floor(capacity.cpus / first.reserve.cpus + 1e-9)
        const byMemory =
          first.reserve.memoryMb === 0
            ? Infinity
            : Math.floor(capacity.memoryBytes / 1_048_576 / first.reserve.memoryMb)
        const max = first.count === 'every' ? 1 : (first.placement.perNodeMax ?? Infinity)
        return sum + Math.min(byCpu, byMemory, max)
      }, 0)
      const total = [...(services[0]?.nodes.values() ?? [])].reduce((sum, instances) => sum + instances, 0)
      assert.equal(total, first.count === 'every' ? most : Math.min(first.count, most))
    }),
    { numRuns: 300 },
  )
})

test('is stable and independent of the order of nodes and deployments', () => {
  fc.assert(
    fc.property(NODES, NODES, DEPLOYMENTS, (list, later, deployments) => {
      const first = place({ deployments, nodes: list, placed: [] })
      // Node states change between the two placements.
      const second = place({ deployments, nodes: later, placed: placedBy(first) })
      const again = place({ deployments, nodes: later, placed: placedBy(second) })
      assert.deepEqual(again.services, second.services)
      const mirrored = place({
        deployments: deployments.toReversed(),
        nodes: later.toReversed(),
        placed: placedBy(first).reverse(),
      })
      assert.deepEqual(
        mirrored.services.toReversed().map(({ nodes: at }) => Object.fromEntries([...at].sort())),
        second.services.map(({ nodes: at }) => Object.fromEntries([...at].sort())),
      )
    }),
    { numRuns: 300 },
  )
})

test('moves nothing when a node joins', () => {
  fc.assert(
    fc.property(NODES, DEPLOYMENTS, (list, deployments) => {
      const first = placedBy(place({ deployments, nodes: list, placed: [] }))
      const second = place({
        deployments,
        nodes: [...list, node('new', { labels: { rack: 'a', disk: 'ssd' } })],
        placed: first,
      })
      for (const { service, nodeId, instances } of first) {
        const now = second.services.find((each) => each.service === service)?.nodes.get(nodeId) ?? 0
        assert.ok(now >= instances)
      }
    }),
    { numRuns: 300 },
  )
})

test("moves only the drained node's instances", () => {
  fc.assert(
    fc.property(NODES, DEPLOYMENTS, (list, deployments) => {
      const first = placedBy(place({ deployments, nodes: list, placed: [] }))
      const drained = list.map((each) => (each.nodeId === 'n0' ? { ...each, isDraining: true } : each))
      const second = place({ deployments, nodes: drained, placed: first })
      for (const { service, nodeId, instances } of first) {
        const now = second.services.find((each) => each.service === service)?.nodes.get(nodeId) ?? 0
        if (nodeId === 'n0' && list[0]?.status === 'alive') assert.equal(now, 0)
        else assert.ok(now >= instances)
      }
    }),
    { numRuns: 300 },
  )
})

test('places the requested number of instances in the benchmark', () => {
  const rows = benchPlanner({ nodes: 20, services: 20, rounds: 2 })
  assert.deepEqual(
    rows.map(({ instances }) => instances),
    [60, 100, 400, 400],
  )
  for (const row of rows) assert.match(formatRow(row), /instances, from nothing [\d.]+ ms, running [\d.]+ ms, n=2$/)
})

test('places a new service beside the database that it uses, unless spreading, room or its present place say otherwise', () => {
  const db = deployment({ service: 'db', usesDataDirectory: true, reserve: { cpus: 0, memoryMb: 512 } })
  const uses = { db: 'db:sql' }
  const all = nodes(3).map((each) => ({ ...each, capacity: { cpus: 2, memoryBytes: GIB } }))
  for (const { nodeId } of all) {
    const beside = (fields: Partial<Deployment>, placed: Placed = []) =>
      counts(
        place({
          deployments: [db, deployment({ uses, ...fields })],
          nodes: all,
          placed: [{ service: 'db', nodeId, instances: 1 }, ...placed],
        }),
      )
    const other = nodeId === 'n1' ? 'n2' : 'n1'
    assert.deepEqual(beside({}), { [nodeId]: 1 })
    assert.equal(beside({ count: 2 })[nodeId], 1)
    assert.equal(beside({ reserve: { cpus: 0, memoryMb: 768 } })[nodeId], undefined)
    assert.deepEqual(beside({}, [{ service: 'shop', nodeId: other, instances: 1 }]), { [other]: 1 })
  }
})
