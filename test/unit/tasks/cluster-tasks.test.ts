import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { TaskPlan } from '../../../src/base/services/scope.ts'
import type { TaskHoldings } from '../../../src/tasks/contract/task-holdings.ts'
import { ClusterTasks } from '../../../src/tasks/index.ts'
import { SimulatedClock } from '../../../src/testing/simulated-clock.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { StubMembers } from '../deploy/members.ts'

const SHARED = { service: 'cluster_tasks', nodeId: 'b', isShared: true } as const
const OWN = { service: 'shop-db', nodeId: 'c' }
const OF_SHOP = { id: 'shop-id', services: ['shop-orders'] }
const FINISHED = { service: 'shop-orders', count: 0, finished: 2 }

/** @param plans by project, with an empty name for the services outside projects @returns the moves that the leader orders from a node */
async function movesFrom(
  nodeId: string,
  holdings: Partial<TaskHoldings>,
  plans: Record<string, TaskPlan>,
  isDrained = false,
): Promise<unknown[]> {
  const clock = new SimulatedClock()
  const membership = new StubMembers('a', () => 0)
  for (const each of ['a', 'b', 'c']) membership.set(each, 'coordinator')

  const moves: unknown[] = []
  const tasks = new ClusterTasks(
    {
      clock,
      random: new SimulatedRandom(1),
      log: silentLogger,
      store: { get: async () => undefined } as never,
      calls: { call: async (_method, params) => ({ changed: moves.push(params) }) },
      membership,
      holdingsOf: (each) => ({ origins: [], databases: [], ...(each === nodeId && holdings) }),
      drained: () => new Map(isDrained ? [[nodeId, 'draining']] : []),
      isRevoked: () => false,
      isIdle: () => false,
      projectOf: (service) => /^(\w+)-/.exec(service)?.[1],
      ownerOf: (project = '') => ({ id: project && `${project}-id`, ...plans[project] }),
    },
    { cluster: 'test', role: 'coordinator', nodeId: 'a' },
  )
  await tasks.start()
  await clock.run(1_500)
  await tasks.stop()
  return moves
}

test("tasks move from a disk to each owner's database, finished ones included", async () => {
  const origins = [FINISHED, { service: 'till', count: 1 }, { service: 'blog-web', count: 1 }]
  const plans = {
    shop: { taskDatabases: [OWN] },
    '': { taskDatabases: [SHARED] },
    blog: { taskNodes: [{ nodeId: 'c' }] },
  }

  assert.deepEqual(await movesFrom('a', { origins }, plans), [
    { project: OF_SHOP, to: { nodeId: 'c', database: 'shop-db' } },
    { project: { id: '', services: ['till'] }, to: { nodeId: 'b', database: 'cluster_tasks' } },
  ])
})

test("only a project that has got a database with copies leaves the cluster's", async () => {
  const origins = [FINISHED, { service: 'till', count: 1 }, { service: 'deleted-web', count: 1 }]
  const plans = {
    shop: { taskDatabases: [OWN, { ...SHARED, isFormer: true as const }] },
    '': { taskDatabases: [SHARED] },
  }

  assert.deepEqual(await movesFrom('b', { databases: [{ service: 'cluster_tasks', count: 2, origins }] }, plans), [
    { database: 'cluster_tasks', project: OF_SHOP, to: { nodeId: 'c', database: 'shop-db' } },
  ])
})

test("a project's database without copies is emptied into the cluster's", async () => {
  const plans = { shop: { taskDatabases: [SHARED, { ...OWN, isFormer: true as const }] } }

  assert.deepEqual(await movesFrom('c', { databases: [{ service: 'shop-db', count: 1 }] }, plans), [
    { database: 'shop-db', to: { nodeId: 'b', database: 'cluster_tasks' } },
  ])
})

test('a drained node for IDs and keys passes its tasks to its successor, and to no other node', async () => {
  const passed = { shop: { taskNodes: [{ nodeId: 'c' }, { nodeId: 'a', isFormer: true as const }] } }
  assert.deepEqual(await movesFrom('a', { origins: [FINISHED] }, passed, true), [
    { project: OF_SHOP, to: { nodeId: 'c' } },
    { to: { nodeId: 'c' } },
  ])

  const unchanged = { shop: { taskNodes: [{ nodeId: 'a' }] } }
  assert.deepEqual(await movesFrom('a', { origins: [FINISHED] }, unchanged, true), [])
})
