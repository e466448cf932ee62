import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { releaseCommandNode } from '../../../../src/deploy/plan/command-node.ts'
import { place, type PlanNode } from '../../../../src/deploy/plan/index.ts'
import { Cluster, deployment, node, nodes } from './fixture.ts'

const STOPPED = { engineOutage: { forMs: 0, haveContainersExited: true } }
const HANGING = { engineOutage: { forMs: 0, haveContainersExited: false } }
const BACK = { engineOutage: undefined }

const container = (fields: Partial<Deployment> = {}): Deployment => deployment({ requires: ['containers'], ...fields })

/** Returns a cluster of two nodes, in which the service runs on n1. */
function onFirstNode(first: Deployment): Cluster {
  const cluster = new Cluster(nodes(1), first).run(8)
  cluster.nodes.set('n2', node('n2'))
  return cluster
}

test('a container moves once its engine has been down for 30 s, and does not move back', () => {
  const cluster = onFirstNode(container())
  cluster.set('n1', STOPPED)
  assert.equal(cluster.run(29).counts, 'n1:1')
  assert.equal(cluster.nextMs, 1_000)
  assert.equal(cluster.run(1).counts, 'n2:1')
  cluster.set('n1', BACK)
  assert.equal(cluster.run(60).counts, 'n2:1')
})

test('a container that may still serve stays until its replacement is healthy', () => {
  const cluster = onFirstNode(container())
  cluster.behaviour.set('n2/1', 'slow')
  cluster.set('n1', HANGING)
  assert.equal(cluster.run(40).counts, 'n1:1 n2:1')
  cluster.behaviour.clear()
  assert.equal(cluster.run(1).counts, 'n2:1')
})

test('programs, containers with data, and containers with nowhere to go stay', () => {
  const program = onFirstNode(deployment())
  const database = onFirstNode(container())
  const alone = onFirstNode(container())
  database.data.add('n1')
  alone.set('n2', STOPPED)
  for (const cluster of [program, database, alone]) {
    cluster.set('n1', STOPPED)
    for (let seconds = 0; seconds < 40; seconds++) assert.equal(cluster.run(1).counts, 'n1:1')
  }
})

test('a singleton moves only once its container is known to have exited', () => {
  const cluster = onFirstNode(container({ isSingleton: true }))
  cluster.set('n1', HANGING)
  assert.equal(cluster.run(60).counts, 'n1:1')
  cluster.set('n1', { engineOutage: { forMs: 60_000, haveContainersExited: true } })
  assert.equal(cluster.run(1).counts, 'n2:1')
})

test("a job's run is retried on another node, but not while its container may be running", () => {
  const cluster = onFirstNode(container({ job: { kind: 'once', retries: 1 } }))
  const runsOn = () => cluster.plan.nodes.flatMap(({ nodeId, runId }) => (runId === undefined ? [] : nodeId))
  cluster.set('n1', HANGING)
  cluster.run(60)
  assert.deepEqual(runsOn(), ['n1'])
  cluster.set('n1', { engineOutage: { forMs: 60_000, haveContainersExited: true } })
  cluster.run(30)
  assert.deepEqual(runsOn(), ['n2'])
  assert.equal(cluster.plan.job?.ended[0]?.exit, 'the container engine of n1 is down')
})

test('a rollout waits for an engine that has just stopped, and succeeds on another node', () => {
  const cluster = onFirstNode(container())
  cluster.set('n1', STOPPED)
  cluster.behaviour.set('n1/2', 'refused')
  cluster.change(container({ generation: 2 }))
  assert.equal(cluster.run(5).plan.rollout.reason, 'waiting for n1, whose container engine is not responding')
  assert.equal(cluster.run(40).generations, 'n2:2')
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('new instances and release commands avoid an engine that has just stopped', () => {
  const list = [node('n1', { ...STOPPED }), node('n2')]
  const cluster = new Cluster(list, container({ count: 2 }))
  assert.equal(cluster.run(1).counts, 'n2:2')
  assert.deepEqual(releaseCommandNode(cluster.plan, ['n1', 'n2'], list), { nodeId: 'n2' })
  assert.deepEqual(releaseCommandNode(cluster.plan, ['n1'], list), { reason: 'the container engine of n1 is down' })
})

test('the containers of a network move together or not at all', () => {
  const lost = (haveContainersExited: boolean) => ({
    engineOutage: { forMs: 30_000, haveContainersExited },
  })
  const homes = (list: PlanNode[], fields: Partial<Deployment> = {}, data?: 'there') =>
    place({
      deployments: [container({ service: 'web', network: 'shop' }), container({ network: 'shop', ...fields })],
      nodes: list,
      placed: [
        { service: 'web', nodeId: 'n1', instances: 1 },
        { service: 'shop', nodeId: 'n1', instances: 1, ...(data && { data }) },
      ],
    }).services.flatMap((service) => [...service.nodes.keys()])
  const stopped = node('n1', lost(true))
  const hanging = node('n1', lost(false))
  const free = node('n2')
  assert.deepEqual(homes([stopped, free]), ['n2', 'n2'])
  assert.deepEqual(homes([stopped, free], {}, 'there'), ['n1', 'n1'])
  assert.deepEqual(homes([hanging, free], { isSingleton: true }), ['n1', 'n1'])
  assert.deepEqual(homes([stopped, node('n2', lost(true))]), ['n1', 'n1'])
  const small = { ...free, capacity: { cpus: 1, memoryBytes: 1 } }
  assert.deepEqual(homes([stopped, small], { reserve: { cpus: 2, memoryMb: 0 } }), ['n1', 'n1'])
})
