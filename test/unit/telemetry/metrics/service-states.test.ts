import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MemberStatus, ServiceRecord } from '../../../../src/base/cluster/member.ts'
import type { DeploymentStatus } from '../../../../src/deploy/contract/deployment.ts'
import { CLUSTER_SERVICE, type ClusterInstance } from '../../../../src/telemetry/contract/cluster-service.ts'
import type { ServiceReport } from '../../../../src/telemetry/contract/dashboard-schemas.ts'
import { serviceStates } from '../../../../src/telemetry/contract/service-states.ts'
import { ClusterMetrics, ClusterProblems, createClusterWhy } from '../../../../src/telemetry/coordinator/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { machineMetrics } from '../../api/support/stub-dashboard.ts'
import { StubMembership } from '../../service/support/node.ts'

const NODES = ['w1', 'w2', 'w3']
const ORIGINS = { greeter: 'folder', ledger: 'folder', system: 'builtin', lone: 'deployed', 'shop-web': 'deployed' }
const PLACES = { greeter: NODES, ledger: ['w2'], system: NODES, lone: ['w3'], 'shop-web': ['w1', 'w2'] }
type Name = keyof typeof PLACES

/** How a node describes each state of an instance: in its record, in its metrics report, and to the orchestrator. */
const DESCRIPTIONS = {
  starting: ['starting', 'initializing', 'starting'],
  healthy: ['healthy', 'running', 'running'],
  failing: ['failing', 'running', 'running'],
  restarting: ['failing', 'error', 'backoff'],
  failed: ['failing', 'error', 'failed'],
  stopped: ['stopping', 'stopped', 'stopped'],
} as const

interface Instance {
  name: Name
  nodeId: string
  state: keyof typeof DESCRIPTIONS
  restarts: number
  version: string
}

const hasCrashed = ({ state }: Instance): boolean => state === 'restarting' || state === 'failed'
const reasonOf = (instance: Instance): string | undefined =>
  hasCrashed(instance) ? 'exited with code 1' : instance.state === 'failing' ? 'the check has failed' : undefined

/** What really runs, and a coordinator that hears of it as it would from real nodes. */
class World {
  readonly clock = new ManualClock()
  readonly membership = new StubMembership('c1')
  readonly statuses = new Map<string, MemberStatus>(NODES.map((nodeId) => [nodeId, 'alive']))
  readonly deployed = new Set<Name>(['lone', 'shop-web'])
  instances = (Object.keys(PLACES) as Name[]).flatMap((name) =>
    PLACES[name].map((nodeId): Instance => ({ name, nodeId, state: 'healthy', restarts: 0, version: '1' })),
  )
  coordinator = this.startCoordinator()

  isUp = ({ nodeId }: Instance): boolean => this.statuses.get(nodeId) === 'alive'

  startCoordinator() {
    const { clock, membership } = this
    membership.set({ cluster: 'blue', role: 'coordinator', nodeId: 'c1' }, [])
    const list = (names?: readonly string[]) =>
      [...this.deployed].filter((name) => names?.includes(name) ?? true).map((name) => this.#statusOf(name))
    const wanted = () => new Map([...this.deployed].map((name) => [name, PLACES[name].length]))
    const metrics = new ClusterMetrics({ clock, membership, wanted, deployed: list })
    const needs = {
      clock,
      membership,
      metrics,
      deployments: { list, drains: () => new Map() },
      findings: () => metrics.findings(),
      isRevoked: () => false,
      timeline: { query: async () => ({ events: [] }) },
      logs: { query: async () => ({ lines: [] }) },
    }
    const problems = new ClusterProblems(needs as never)
    return { metrics, problems, why: createClusterWhy({ ...needs, problems } as never) }
  }

  /** An offline node's record stays as it was. */
  gossip(): void {
    for (const [nodeId, status] of this.statuses) {
      const records = this.instances
        .filter((instance) => instance.nodeId === nodeId)
        .map(
          ({ name, version, state }): ServiceRecord => ({
            name,
            version,
            description: '',
            methods: [],
            health: DESCRIPTIONS[state][0],
            ...(state === 'stopped' && { isStopped: true }),
            ...(ORIGINS[name] === 'deployed' && { isDeployed: true }),
          }),
        )
      this.membership.set({ cluster: 'blue', role: 'worker', nodeId }, records, status)
    }
  }

  report(): void {
    for (const nodeId of ['c1', ...NODES.filter((each) => this.statuses.get(each) === 'alive')]) {
      const own = this.instances.filter((instance) => instance.nodeId === nodeId)
      const services = Object.fromEntries(own.map((instance) => [instance.name, reportOf(instance)]))
      const common = { sent_at: this.clock.wallMs(), seconds: 4, metrics: machineMetrics(), called_by: {} }
      this.coordinator.metrics.report(nodeId, { ...common, worker_id: nodeId, services })
    }
  }

  #statusOf(name: Name): DeploymentStatus {
    const own = this.instances.filter((instance) => instance.name === name && this.isUp(instance))
    const instances = own.map((instance) => ({
      nodeId: instance.nodeId,
      id: `${name}#1`,
      version: instance.version,
      generation: 1,
      state: DESCRIPTIONS[instance.state][2],
      health: instance.state === 'failing' ? 'failing' : 'healthy',
      restarts: instance.restarts,
      reason: reasonOf(instance),
    }))
    const wanted = PLACES[name].length
    return {
      deployment: { service: name, version: '1', count: wanted, dependsOn: [], project: name.split('-web')[0] },
      wanted,
      running: instances.filter(({ state }) => state === 'running').length,
      healthy: own.filter(({ state }) => state === 'healthy').length,
      instances,
      problems: [],
    } as unknown as DeploymentStatus
  }
}

function reportOf(instance: Instance): ServiceReport {
  const { state, version, restarts } = instance
  const status = DESCRIPTIONS[state][1]
  return {
    status,
    version,
    restarts,
    reason: reasonOf(instance),
    wanted: Number(state !== 'stopped'),
    running: Number(status === 'running'),
    healthy: Number(state === 'healthy'),
    starting: Number(state === 'starting'),
    ...(state === 'restarting' && { next_start_in_ms: 1_000 }),
    calls: 0,
    errors: 0,
    durations: [],
  }
}

const STEP = fc.record({
  kind: fc.constantFrom(
    ...(Object.keys(DESCRIPTIONS) as Instance['state'][]),
    ...(['deploy', 'remove', 'dead', 'left', 'alive', 'new coordinator'] as const),
  ),
  name: fc.constantFrom<Name>('greeter', 'ledger', 'lone', 'shop-web'),
  nodeId: fc.constantFrom(...NODES),
})

function perform(world: World, { kind, name, nodeId }: typeof STEP extends fc.Arbitrary<infer Step> ? Step : never) {
  const reachable = world.instances.filter((instance) => instance.name === name && world.isUp(instance))
  if (kind === 'new coordinator') world.coordinator = world.startCoordinator()
  else if (kind === 'dead' || kind === 'left' || kind === 'alive') world.statuses.set(nodeId, kind)
  else if (kind === 'remove') world.deployed.delete(name)
  else if (kind === 'deploy') for (const instance of reachable) instance.version += '.1'
  else {
    const instance = reachable.find((each) => each.nodeId === nodeId) ?? reachable[0]
    if (instance) instance.state = kind
    if (instance && kind === 'restarting') instance.restarts++
  }

  // A node stops a removed service as soon as it hears of that.
  const isRemoved = (each: Instance): boolean => ORIGINS[each.name] === 'deployed' && !world.deployed.has(each.name)
  world.instances = world.instances.filter((instance) => !isRemoved(instance) || !world.isUp(instance))
}

async function checkService(world: World, name: Name): Promise<void> {
  const { metrics, problems, why } = world.coordinator
  const [shown] = metrics.services({ names: [name], problems: problems.list().groups })
  const origin = ORIGINS[name]
  const expected = world.instances.flatMap((instance) => {
    const status = world.statuses.get(instance.nodeId)
    if (instance.name !== name || (status === 'left' && origin !== 'folder')) return []
    return { ...instance, shown: status === 'dead' ? 'lost' : status === 'left' ? 'stopped' : instance.state }
  })
  if (origin === 'deployed' ? !world.deployed.has(name) : expected.length === 0) return assert.equal(shown, undefined)

  assert.ok(shown, `${name} is listed`)
  CLUSTER_SERVICE.parse(shown)
  assert.equal(shown.origin, origin)
  assert.equal(shown.instances.length, expected.length)
  for (const real of expected) {
    const found: ClusterInstance | undefined = shown.instances.find((each) => each.node_id === real.nodeId)
    assert.deepEqual([found?.state, found?.version], [real.shown, real.version])
    if (world.isUp(real)) assert.deepEqual([found?.restarts, found?.reason], [real.restarts, reasonOf(real)])

    const possible = real.state === 'stopped' ? ['start'] : ['restart', 'stop']
    assert.deepEqual(found?.actions, world.isUp(real) && origin !== 'builtin' ? possible : [])
  }

  const healthy = expected.filter((each) => each.shown === 'healthy').length
  const isWell = healthy === (origin === 'deployed' ? PLACES[name].length : expected.length)
  assert.equal(shown.healthy, healthy)
  assert.equal(shown.status === 'healthy', isWell)
  assert.equal(shown.tone === 'ok', isWell)

  const answer = await why.why('service', name)
  assert.ok(answer)
  const isStopped = origin === 'folder' && expected.every((each) => each.shown === 'stopped')
  assert.equal(answer.state, isStopped ? 'stopped' : isWell ? 'well' : healthy > 0 ? 'degraded' : 'down')
  if (!isStopped) assert.match(answer.summary, new RegExp(`${healthy} of ${shown.wanted} instances are healthy`))
  if (origin !== 'folder') return

  const advice = [answer.remedy, ...answer.problems.map(({ remedy }) => remedy)].join(' ')
  assert.doesNotMatch(advice, /p2p rollback|p2p (re)?start \S+(?! --node)( |$)/, 'it has no deployment')
}

test('after every step of a history, the list and p2p why agree with what runs', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(STEP, { maxLength: 20, size: 'max' }), async (steps) => {
      const world = new World()
      for (const step of steps) {
        perform(world, step)
        world.gossip()
        world.clock.advance(12_000)
        world.report()
        for (const name of Object.keys(PLACES) as Name[]) await checkService(world, name)
      }
    }),
    { numRuns: 60 },
  )
})

test('a stop shows before the next metrics report, and also if the node runs 3.20', () => {
  const record = { name: 'ledger', version: '', description: '', health: 'stopping' } as const
  const stateOf = (flags: object, status: string) => {
    const place = { nodeId: 'w1', nodeStatus: 'alive', report: { status, restarts: 0 } } as const
    const [service] = serviceStates({ places: [{ ...place, record: { ...record, ...flags } }], deployments: [] })
    return [service?.instances[0]?.state, service?.versions]
  }
  assert.deepEqual(stateOf({ isStopped: true }, 'running'), ['stopped', []])
  assert.deepEqual(stateOf({}, 'stopped'), ['stopped', []])
  assert.deepEqual(stateOf({}, 'running'), ['stopping', []])
})

test('a database is shown with its working copies, and with a warning if it tolerates no failure', () => {
  const shown = (last: string, problem?: object) => {
    const copies = ['serving', 'streaming', last].map((state, index) => ({
      nodeId: NODES[index],
      role: index === 0 ? 'primary' : 'standby',
      state,
    }))
    const status = {
      deployment: { service: 'db', database: { copies: 3 } },
      wanted: 1,
      running: 1,
      healthy: 1,
      problems: [],
      instances: [{ nodeId: 'w1', state: 'running', health: 'healthy', restarts: 0 }],
      replication: { copies, problem },
    } as unknown as DeploymentStatus
    const record = { name: 'db', version: '17', description: '', health: 'healthy' } as const
    const places = NODES.map((nodeId) => ({ nodeId, nodeStatus: 'alive' as const, record }))
    const [service] = serviceStates({ places, deployments: [status] })
    assert.deepEqual([service?.nodes, service?.instances.filter((each) => each.is_standby).length], [['w1'], 2])
    return [service?.tone, service?.summary, service?.reason]
  }
  assert.deepEqual(shown('streaming'), ['ok', '3 of 3 copies', undefined])
  const text = 'The standby on w3 is offline'
  assert.deepEqual(shown('offline', { kind: 'unprotected', text }), ['warn', '2 of 3 copies', text])
})
