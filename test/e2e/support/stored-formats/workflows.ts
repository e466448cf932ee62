/* What a cluster stores for tasks with steps, and for the grants between projects. */
import assert from 'node:assert/strict'
import { deploy, POSTGRES } from './projects.ts'
import type { StoredCluster, StoredData } from './stored-cluster.ts'

const ORDERS = `import { randomUUID } from 'node:crypto'
import { defineService, method, z } from 'p2p-core/service'
const named = { description: 'x', params: z.object({ order: z.string() }) }
const ship = method({
  ...named,
  async handler({ order }, { task }) {
    const label = await task.step('print label', () => 'label-' + randomUUID())
    const { by } = await task.waitFor('approval')
    return [order, label, by].join(' ')
  },
})
const place = method({
  ...named,
  public: true,
  handler: async ({ order }, { service }) => (await service.proxy.orders.later.ship({ order }, { id: order, key: 'ada' })).task,
})
const result = method({ description: 'x', public: true, params: z.object({ task: z.string() }), handler: ({ task }, { service }) => service.tasks.result(task) })
export default defineService({ name: 'orders', version: '1.0.0', methods: { ship, place, result } })`

/** Stores three tasks with one key: the first has finished, the second waits for a signal after a step, and the third waits for the second. */
async function storeWorkflows(cluster: StoredCluster, name: string, databases: object): Promise<() => Promise<void>> {
  const { write, run, until } = cluster
  const call = async (method: string, params: string): Promise<string> =>
    JSON.parse(await run('call', `${name}-orders/${method}`, params, '--output', 'json')) as string
  const place = (order: string) => call('place', `order=${order}`)
  const finish = async (task: string): Promise<string> => {
    await run('tasks', 'signal', task, 'approval', '{"by":"bo"}')
    return call('result', `task=${task}`)
  }

  await write({ [`${name}/orders/main.js`]: ORDERS })
  await deploy(cluster, { name, services: { ...databases, orders: { path: 'orders', count: 1 } } })
  const finished = await place('first')
  const waiting = await place('second')
  const queued = await place('third')
  const firstResult = await finish(finished)
  await until(/label-[\da-f-]{36}/, 'tasks', 'show', waiting, '--output', 'json')
  const [label] = /label-[\da-f-]{36}/.exec(await run('tasks', 'show', waiting, '--output', 'json')) ?? []

  return async () => {
    await until(/first label-/, 'call', `${name}-orders/result`, `task=${finished}`)
    assert.equal(await call('result', `task=${finished}`), firstResult)
    assert.deepEqual([await place('first'), await place('second')], [finished, waiting], 'the IDs are remembered')
    assert.doesNotMatch(await run('tasks', 'show', queued), /print label/, 'the key is still held')

    assert.equal(await finish(waiting), `second ${label} bo`)
    assert.match(await finish(queued), /^third label-/)
  }
}

export const workflowsInDatabase: StoredData = (cluster) => storeWorkflows(cluster, 'depot', { db: POSTGRES })

export const workflowsOnDisk: StoredData = (cluster) => storeWorkflows(cluster, 'kiosk', {})

const NEWS = `import { defineService, method } from 'p2p-core/service'
const send = method({ description: 'x', public: true, handler: (_, { service }) => service.events.publish('news.sent', {}) })
export default defineService({ name: 'news', version: '1.0.0', methods: { send } })`

const READER = `import { defineService, method } from 'p2p-core/service'
let heard = 'nothing'
const hear = method({ description: 'x', on: 'news.sent', handler: () => void (heard = 'the news') })
const read = method({ description: 'x', public: true, handler: () => heard })
export default defineService({ name: 'reader', version: '1.0.0', methods: { hear, read } })`

/** A grant that lets one project hear the events of another. */
export const eventGrant: StoredData = async (cluster) => {
  const { write, run, until, compare } = cluster

  await write({ 'press/news/main.js': NEWS, 'library/reader/main.js': READER })
  await deploy(cluster, { name: 'press', services: { news: { path: 'news' } } })
  await deploy(cluster, { name: 'library', services: { reader: { path: 'reader', count: 1 } } })
  await run('projects', 'allow', 'library', 'press')
  compare(['projects', 'allow', 'library'])

  return async () => {
    await until(/^/, 'call', 'press-news/send')
    await until(/the news/, 'call', 'library-reader/read')
  }
}
