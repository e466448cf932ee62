import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchNodeCheck } from '../../../bench/node-check.ts'
import type { Deployment } from '../../../src/deploy/contract/deployment.ts'
import { describeLoss } from '../../../src/machines/coordinator/describe-loss.ts'
import { storesData } from '../../../src/deploy/plan/data-affinity.ts'
import { changeTo, deploymentOf, place, type PlanNode, type ServicePlan } from '../../../src/deploy/plan/index.ts'
import { beginGroupMove } from '../../../src/deploy/plan/move-group.ts'
import { type LossInput, LossPredictor } from '../../../src/machines/plan/predict-loss.ts'
import { placedInstances } from '../../../src/deploy/plan/service-plan.ts'
import { neededForControl } from '../../../src/node/coordinators/status.ts'
import { deployment, node } from '../deploy/plan/fixture.ts'

const DATA = { project: 'shop', usesDataDirectory: true } as const
const VOLUME = { project: 'shop', volumes: { files: { name: 'files', directory: 'shop_volumes', folder: 'files' } } }
const LARGE = { reserve: { memoryMb: 5_000, cpus: 0 } }
const PREVIEW = { ...LARGE, project: 'cart', callsOnly: [] }
const DEAD = { status: 'dead', awayForMs: 60_000 } as const

/** The coordinators a, b and c. */
function three(changes: Record<string, Partial<PlanNode>> = {}): PlanNode[] {
  return ['a', 'b', 'c'].map((id) => node(id, { role: 'coordinator', ...changes[id] }))
}

/** @param at one letter for the node of each instance */
function plan(service: string, at: string, fields: Partial<Deployment> = {}): ServicePlan {
  const wanted = deployment({ service, count: at.length || 1, ...fields })
  const nodes = [...Map.groupBy(at, (id) => id)].map(([nodeId, { length }]) => ({
    nodeId,
    instances: length,
    generation: 1,
  }))
  return { ...changeTo(undefined, wanted, 0), nodes, ...(storesData(wanted) && at !== '' && { data: nodes }) }
}

const placements = (plans: ServicePlan[], nodes = three()) =>
  place({ deployments: plans.map((each) => deploymentOf(each)), nodes, placed: placedInstances(plans) }).services
const places = (plans: ServicePlan[], nodes = three()): string[] =>
  placements(plans, nodes).map((each) => [...each.nodes.keys()].sort().join(''))

/** Predicts the loss of a. */
function withoutA(plans: ServicePlan[], more: Partial<LossInput> = {}) {
  const input = {
    plans,
    nodes: three(),
    leases: [],
    neededForControl: [],
    gateways: [],
    routed: new Set(['web']),
    codeHolders: new Map(),
    ...more,
  }
  const loss = new LossPredictor(input).predict('a')
  const deployments = new Map(plans.map((each) => [each.service, deploymentOf(each)]))
  const row = describeLoss(loss, {
    ...input,
    deployments,
    wallMs: 0,
    data: [],
    defaultDestination: undefined,
    planOf: () => undefined,
    growthOf: () => undefined,
  })
  return { ...row, down: Object.fromEntries(loss.down), advice: row.fixes.join('\n') }
}

test("a project's data is placed on one node where it fits, and its instances are spread", () => {
  const [db, cache, files, web] = places([
    plan('db', '', DATA),
    plan('cache', '', DATA),
    plan('files', '', VOLUME),
    plan('web', '', { project: 'shop', count: 3 }),
  ])
  assert.deepEqual([cache, files, web], [db, db, 'abc'])
  assert.match(
    places([plan('db', 'a', { ...DATA, ...LARGE }), plan('cache', '', { ...DATA, ...LARGE })]).join(),
    /^a,[bc]$/,
  )
  assert.match(places([plan('db', 'a', DATA), plan('other', '', { ...DATA, project: 'blog' })]).join(), /^a,[bc]$/)
})

test("a drain avoids the node with the project's backups, unless no other is left", () => {
  const plans = [plan('db', 'a', DATA), plan('files', 'a', VOLUME), plan('busy', 'c', LARGE)]
  for (const name of ['db', 'shop_volumes']) {
    const targets = (c: Partial<PlanNode>) =>
      placements(plans, three({ a: { isDraining: true }, b: { backupsOf: [name] }, c })).flatMap(
        ({ dataProblem }) => dataProblem?.moveTo ?? [],
      )
    assert.deepEqual([targets({}).join(), targets(DEAD).join()], ['c,c', 'b,b'])
  }
})

test('a group cannot be restored onto its own dead node', () => {
  const move = { service: 'files', from: 'a', to: 'a', plans: [plan('files', 'a', VOLUME)], nodes: three({ a: DEAD }) }
  assert.deepEqual(beginGroupMove(move), { refusal: 'a is not responding' })
})

test('a preview gives way only if production fits nowhere else, and then waits beside its data', () => {
  for (const kind of [{}, DATA, VOLUME]) {
    const preview = plan('cart', 'b', { ...kind, ...PREVIEW })
    const plans = [plan('web', 'a', LARGE), preview]
    assert.deepEqual(places(plans, three({ a: DEAD })), ['c', 'b'])
    assert.deepEqual(places(plans, three({ a: DEAD, c: DEAD })), ['b', ''])
    assert.deepEqual(withoutA(plans, { nodes: three({ c: DEAD }) }).down, { cart: 'displaced' })
    const waiting = { ...preview, nodes: [] }
    assert.deepEqual(places([plan('web', 'b', LARGE), waiting], three({ a: DEAD })), ['b', preview.data ? '' : 'c'])
    if (preview.data) assert.deepEqual(places([waiting]), ['b'])
  }
})

test('the prediction tells services that stay down from those that pause or lack a dependency', () => {
  const { down, affected, pauses, advice } = withoutA([
    plan('cache', 'b', DATA),
    { ...plan('db', 'a', DATA), hold: { operation: 1, by: 'ada', reason: 'its data is being replaced' }, nodes: [] },
    plan('api', 'ab', { uses: { db: 'db:sql' } }),
    plan('worker', 'a', { dependsOn: [{ service: 'db', healthy: true }] }),
    plan('pinned', 'a', { placement: { labels: { node: 'a' } } }),
    plan('large', 'a', LARGE),
    plan('others', 'bc', LARGE),
    plan('agent', 'abc', { count: 'every' }),
    plan('web', 'aa'),
  ])
  assert.deepEqual(down, { db: 'data', worker: 'dependency', pinned: 'labels', large: 'capacity' })
  assert.deepEqual([affected, pauses], [['api'], ['web']])
  assert.match(advice, /--per-node 1/)
  assert.match(
    withoutA([
      plan('cache', 'b', DATA),
      { ...plan('db', 'a', DATA), rollout: { ...plan('db', 'a').rollout, state: 'succeeded' } },
    ]).advice,
    /p2p move db b/,
  )
})

test('the prediction includes the leader, gateways, relays, code and leases', () => {
  const onA = [plan('web', 'a')]
  const onB = [plan('web', 'b')]
  const lease = (holder: string, ...witnesses: string[]) => [
    { id: '1', service: 'web', holder, witnesses, recovery: 0 },
  ]
  const paths = [{ nodeId: 'c', state: 'relayed', relay: 'a' }]
  const cases: [ServicePlan[], Partial<LossInput>, string | undefined][] = [
    [onA, { neededForControl: ['a'] }, 'control'],
    [onB, { neededForControl: ['a'] }, undefined],
    [onB, { gateways: ['a'] }, 'gateway'],
    [onB, { gateways: ['a', 'c'] }, undefined],
    [onB, { gateways: ['a', 'c'], nodes: three({ b: { paths } }) }, 'relay'],
    [
      [plan('web', 'b', { uses: { db: 'db:sql' } }), plan('db', 'c', DATA)],
      { nodes: three({ b: { paths } }) },
      'relay',
    ],
    [onA, { codeHolders: new Map([['web', ['a']]]) }, 'code'],
    [onA, { codeHolders: new Map([['web', ['a', 'c']]]) }, undefined],
    [onA, { leases: lease('a', 'b', 'c') }, undefined],
    [onA, { leases: lease('a', 'b', 'c'), nodes: three({ c: DEAD }) }, 'lease'],
    [onB, { leases: lease('b', 'a'), neededForControl: ['a'] }, 'control'],
  ]
  for (const [index, [plans, input, cause]] of cases.entries()) {
    const { down, advice } = withoutA(plans, input)
    assert.deepEqual(down, cause ? { web: cause } : {}, `case ${index}`)
    if (cause) assert.notEqual(advice, '')
  }
})

test('control needs a quorum and a coordinator that can lead', () => {
  const members = (voters: string, unhealthy: string) =>
    ['a', 'b', 'c'].map((nodeId) => ({
      nodeId,
      state: 'active' as const,
      isVoter: voters.includes(nodeId),
      isHealthy: nodeId !== unhealthy,
    }))
  assert.deepEqual(neededForControl(members('c', ''), true), [])
  assert.deepEqual(neededForControl(members('', 'c'), true), ['a', 'b'])
  assert.deepEqual(neededForControl(members('', 'c'), false), [])
  assert.deepEqual(neededForControl(members('bc', ''), true), ['a'])
})

test('the benchmark finds the two services with data of each project', async () => {
  assert.equal((await benchNodeCheck({ nodes: 10, projects: 10, rounds: 1 }, 3)).down, 20)
})
