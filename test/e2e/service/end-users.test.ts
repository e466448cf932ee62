/* In every kind of service and in both languages, concurrent end users keep their own identity and their own cached results. */
import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { createCache } from '../../../src/cache/index.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { isLeftOut } from '../support/left-out.ts'
import { pythonService } from '../support/python-service.ts'
import { service, type ServiceNode, startServices } from '../support/service-node.ts'

const USERS = ['ada', 'bo', 'cy']
const NOBODY = USERS.map(() => 'nobody')
const ORDERS = service(
  'orders',
  `owner: method({ description: '', public: true, handler: (_, { subject }) => subject?.user ?? 'nobody' })`,
)

/** `queued` waits until every user has added a job. The last user's call then runs them all. */
const TYPESCRIPT = `import { BaseService, serviceMethod } from 'p2p-core/service'
const OPEN = { description: '', public: true }
export class Run extends BaseService {
  #jobs = []
  #runs = 0
  #gate = Promise.withResolvers()
  #late

  @serviceMethod(OPEN)
  queued(_, { service }) {
    return new Promise((resolve) => {
      this.#jobs.push(() => resolve(service.proxy.orders.owner()))
      if (this.#jobs.length === ${USERS.length}) for (const job of this.#jobs.splice(0)) job()
    })
  }
  @serviceMethod(OPEN)
  direct() { return this.proxy.orders.owner() }
  @serviceMethod(OPEN)
  leave() { this.#late = this.#gate.promise.then(() => this.proxy.orders.owner()) }
  @serviceMethod(OPEN)
  late() { return this.#gate.resolve(), this.#late }
  @serviceMethod({ ...OPEN, cacheTtlMs: 600_000 })
  own(_, { subject }) { return [subject.user, ++this.#runs] }
  @serviceMethod({ ...OPEN, cacheTtlMs: 600_000, sharedCache: true })
  shared(_, { subject, caller }) { return [subject?.user ?? 'nobody', caller.kind, ++this.#runs] }
}`

const PYTHON = pythonService(
  `def initialize(self):
  self.jobs, self.runs, self.gate = [], itertools.count(1), asyncio.Event()

async def in_turn(self, job):
  result = asyncio.get_running_loop().create_future()
  self.jobs.append((job, result))
  if len(self.jobs) == ${USERS.length}:
    jobs, self.jobs = self.jobs, []
    for each, its_result in jobs:
      its_result.set_result(await each())
  return await result

@service_method(public=True)
async def queued(self):
  proxy = self.proxy(call=current_call())
  return await self.in_turn(lambda: proxy(timeout=30).orders.owner())

@service_method(public=True)
async def awaited_elsewhere(self):
  coroutine = self.proxy.orders.owner()
  return await self.in_turn(lambda: coroutine)

@service_method(public=True)
async def pooled(self):
  proxy = self.proxy(call=current_call())
  ask = lambda: [asyncio.run(each.orders.owner()) for each in (proxy, self.proxy)]
  return await asyncio.get_running_loop().run_in_executor(None, ask)

@service_method(public=True)
def direct(self):
  return asyncio.run(self.proxy.orders.owner())

@service_method(public=True)
async def leave(self):
  async def outlive():
    await self.gate.wait()
    return current_call().subject or await self.proxy.orders.owner()
  self.task = asyncio.create_task(outlive())

@service_method(public=True)
async def late(self):
  self.gate.set()
  return await self.task

@service_method(public=True)
async def items(self):
  yield "first"
  yield current_call().subject["user"]

@service_method(public=True, cache_ttl=600)
async def own(self):
  return [current_call().subject["user"], next(self.runs)]

@service_method(public=True, cache_ttl=600, shared_cache=True)
async def shared(self):
  return [current_call().subject or "nobody", current_call().caller["kind"], next(self.runs)]`,
  'import asyncio, itertools',
)

function callAs({ manager }: ServiceNode, user: string, method: string): Promise<unknown> {
  const caller = { kind: 'person', name: user, role: 'admin' } as const
  return manager.call(
    `shop/${method}`,
    {},
    { caller, traceId: 'a'.repeat(32), deadlineMs: systemClock.nowMs() + 30_000 },
  )
}

for (const kind of ['process', 'thread', 'inline', 'python']) {
  const skip = kind === 'python' && isLeftOut('python tools')

  test(`end users stay apart in a service of the kind ${kind}`, { skip }, async (t) => {
    const shop: Record<string, string> =
      kind === 'python'
        ? { 'shop/main.py': PYTHON }
        : { 'shop/main.ts': TYPESCRIPT, 'shop/manifest.json': JSON.stringify({ kind }) }
    const cache = createCache({ clock: systemClock, log: silentLogger }, {})
    const node = await startServices(t, { 'orders/main.ts': ORDERS, ...shop }, { cache })
    await node.manager.settled()
    const callAll = (method: string): Promise<unknown[]> => Promise.all(USERS.map((user) => callAs(node, user, method)))

    assert.deepEqual(await callAll('queued'), USERS)
    assert.deepEqual(await callAll('direct'), USERS)

    await callAs(node, 'ada', 'leave')
    assert.deepEqual(await callAll('late'), NOBODY)

    const own = (await callAll('own')) as [string, number][]
    assert.deepEqual(
      own.map(([user]) => user),
      USERS,
    )
    assert.deepEqual(await callAll('own'), own)
    assert.deepEqual(
      await callAll('shared'),
      USERS.map(() => ['nobody', 'anonymous', USERS.length + 1]),
    )

    if (kind !== 'python') return
    assert.deepEqual(await callAll('awaited_elsewhere'), USERS)
    assert.deepEqual(await callAs(node, 'bo', 'pooled'), ['bo', 'nobody'])

    const items = (await callAs(node, 'bo', 'items')) as AsyncIterable<unknown>
    assert.deepEqual(await Readable.from(items).toArray(), ['first', 'bo'])
  })
}
