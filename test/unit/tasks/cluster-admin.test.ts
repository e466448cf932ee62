import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClusterTaskAdminNeeds } from '../../../src/tasks/admin/cluster-admin.ts'
import { statesIn } from '../../../src/tasks/contract/task-filters.ts'
import { ClusterTaskAdmin } from '../../../src/tasks/index.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { member } from '../api/support/stub-node.ts'

const FILTER = { states: statesIn('unfinished') }
const NUMBERS = [3, 2, 1]

/** w1 and w2 run 3.20, and have tasks with the same numbers. The first of each is dead, and so is the node w3. */
function olderCluster() {
  const members = [member('w1', 'worker'), member('w2', 'worker'), member('w3', 'worker', 'dead')]
  for (const { record } of members) Object.assign(record, { features: [] })

  const changes: string[] = []
  const call = async (method: string, params: { state?: string; cursor?: string }, _: unknown, node: string) => {
    if (method !== 'system/list_tasks') {
      changes.push(`${node} ${method} ${JSON.stringify(params)}`)
      return { changed: 1 }
    }

    const [group, below = Infinity] = params.cursor?.split(':') ?? []
    const tasks = NUMBERS.flatMap((number) => {
      const state = number === 1 ? 'aside' : 'waiting'
      const isAfter = state === group ? number < Number(below) : group !== 'waiting'
      const task = { task: `${node}:${number}`, state, method: 'mail/send', attempts: 0, reason: '' }
      return isAfter && state === (params.state ?? state) ? task : []
    })
    return { waiting: 2, aside: 1, tasks }
  }

  const needs = {
    clock: new SimulatedClock(),
    random: new SimulatedRandom(1),
    calls: { call },
    membership: { members: () => members, get: (id: string) => members.find(({ record }) => record.nodeId === id) },
    unplacedDatabases: () => ['shop-db'],
  } as unknown as ClusterTaskAdminNeeds
  return { admin: new ClusterTaskAdmin(needs, { cluster: 'blue', role: 'coordinator', nodeId: 'c1' }), changes }
}

test('pages of any size have each task once, dead ones first, and name the stores that are unknown', async () => {
  const { admin } = olderCluster()
  for (const limit of [1, 2, 3, 4, 6, 7]) {
    const ids: string[] = []
    let cursor: string | undefined
    do {
      const page = await admin.list({ filter: FILTER }, { limit, cursor })
      assert.deepEqual([page.counts.waiting, page.counts.dead], [4, 2])
      assert.deepEqual(
        page.unknown.map((store) => store.database ?? store.node_id),
        ['shop-db', 'w3'],
      )
      ids.push(...page.tasks.map(({ task }) => task))
      cursor = page.next_cursor
    } while (cursor !== undefined)

    assert.equal(ids.map((id) => id.at(-1)).join(''), '113322')
    assert.equal(new Set(ids).size, 6)
  }
})

test('a node of 3.20 retries a task by its number, and is unknown for a filter that it cannot apply', async () => {
  const { admin, changes } = olderCluster()
  const found = await admin.find('w2:1', undefined)
  assert.ok('record' in found)
  await admin.change('retry', found.record.summary)
  await assert.rejects(admin.change('cancel', found.record.summary), /runs 3\.20/)
  assert.ok('unknown' in (await admin.find('w2:1', ['shop-web'])))

  const { changed, unknown } = await admin.changeAll('drop', { filter: { ...FILTER, tenant: 'acme' }, nodeId: 'w1' })
  assert.equal(changed, 0)
  assert.match(unknown[0]?.reason ?? '', /runs 3\.20/)
  assert.deepEqual(changes, ['w2 system/retry_tasks {"number":1}'])
})
