/* Changes an event and renames methods, while a TypeScript service publishes to a Python service on two nodes. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pythonService } from '../support/python-service.ts'
import { service } from '../support/service-node.ts'

/** Hands out the IDs of events, and records what becomes of them. It never changes. */
const LEDGER = `const state = { isOpen: true, last: 0, sent: [], handled: [] }
${service(
  'ledger',
  `next: method({ description: 'x', handler: () => (state.isOpen ? ++state.last : null) }),
  sent: method({ description: 'x', handler: ({ id }) => state.sent.push(id) }),
  handled: method({ description: 'x', handler: ({ id }) => state.handled.push(id) }),
  read: method({ description: 'x', public: true, handler: ({ close }) => Object.assign(state, close && { isOpen: false }) })`,
)}`

interface Ledger {
  sent: number[]
  handled: number[]
}

function billing(fields: string, methods: string): string {
  const publishing = `initialize({ proxy, events, signal }) {
    const publish = async () => {
      const id = await proxy.ledger.next({})
      if (id === null) return
      await events.publish('invoice.paid', { id, ${fields} })
      await proxy.ledger.sent({ id })
    }
    const timer = setInterval(() => publish().catch(() => {}), 200)
    signal.addEventListener('abort', () => clearInterval(timer))
  }`
  return service('billing', methods, publishing)
}

function accounts(name: string, parameters: string, options = ''): string {
  return pythonService(`@service_method(on="invoice.paid", ${options})
async def ${name}(self, id: int, ${parameters}):
  await self.proxy.ledger.handled(id=id)`)
}

function charging(name: string, options = ''): string {
  return `${name}: method({ description: 'x', public: true, ${options} handler: () => 'charged' }),
  plan: method({ description: 'x', public: true, handler: (options, { service }) => service.proxy.billing.later.${name}({}, options) }),
  read: method({ description: 'x', public: true, handler: ({ task }, { service }) => service.tasks.get(task) })`
}

test('one commit changes an event, and a rename strands no task', { skip: isLeftOut('python tools') }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const run = p2pRunner({ cwd, includesStderr: true })
  const call = async (...words: string[]): Promise<unknown> => JSON.parse(await p2pRunner({ cwd })('call', ...words))
  const write = (files: Record<string, string>): Promise<unknown> => writeFolder(join(cwd, 'shop'), files)
  const plan = async (): Promise<string> => {
    const { stdout, stderr } = await p2p(['plan', 'shop'], { cwd })
    return stdout + stderr
  }
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const keys = (path: string, more = {}): object => ({ path, 'healthy-for': '0s', ...more })
  const services = { ledger: keys('ledger'), billing: keys('billing'), accounts: keys('accounts', { count: 2 }) }
  await write({
    'p2p.yaml': stringify({ name: 'shop', services }),
    'ledger/main.ts': LEDGER,
    'billing/main.ts': billing('cents: 900', charging('charge')),
    'accounts/main.py': accounts('receipt', 'cents: int'),
  })
  await run('deploy', 'shop')
  await call('shop-billing/plan', 'delayMs=0')

  await t.test('a subscriber cannot require a field while its publisher stays as it is', async () => {
    await write({ 'accounts/main.py': accounts('receipt', 'cents: int, tax: int') })
    await eventually(plan, (text) => /refused: .*receipt: params\.tax is now required.* from shop-billing/.test(text))
  })

  // Events that were published before the first subscriber started have reached nobody.
  const { sent: earlier } = (await call('shop-ledger/read')) as Ledger

  await t.test('it can in the commit that publishes the field', async () => {
    await write({ 'billing/main.ts': billing('cents: 900, tax: 90', charging('charge')) })
    assert.match(await run('deploy', 'shop'), /It changes after shop-billing/)
  })

  await t.test('a method with tasks is renamed only with its former name', async () => {
    await write({ 'billing/main.ts': billing('cents: 900, tax: 90', charging('collect')) })
    await eventually(plan, (text) => text.includes('charge: the method was removed, but it has run as a task'))
    const first = await call('shop-billing/plan', 'delayMs=86400000', 'id=invoice-1', 'key=ada')
    assert.match(await plan(), /\(1 unfinished\)/)

    await write({
      'billing/main.ts': billing('cents: 900, tax: 90', charging('collect', "formerNames: ['charge'],")),
      'accounts/main.py': accounts('mail', 'cents: int, tax: int', 'former_names=["receipt"]'),
    })
    await run('deploy', 'shop')
    assert.equal(await call('shop-billing/charge'), 'charged')
    assert.doesNotMatch(await run('types', 'shop-billing'), /charge\b/)

    assert.deepEqual(await call('shop-billing/plan', 'id=invoice-1', 'key=ada'), first)
    const { task } = (await call('shop-billing/plan', 'id=invoice-2', 'key=ada')) as { task: string }
    assert.match(((await call('shop-billing/read', `task=${task}`)) as { reason: string }).reason, /key/)
    assert.deepEqual(await call('shop-billing/plan', 'id=invoice-2', 'key=ada'), { task })
    await run('tasks', 'cancel', task)
  })

  await t.test('every event was handled once', async () => {
    const { sent, handled } = await eventually(
      () => call('shop-ledger/read', 'close=true') as Promise<Ledger>,
      (ledger) => ledger.sent.slice(earlier.length).every((id) => ledger.handled.includes(id)),
    )
    assert.ok(sent.length > earlier.length)
    assert.deepEqual(handled, [...new Set(handled)])
  })

  await t.test('a rollback says which tasks will wait', async () => {
    await call('shop-billing/plan', 'delayMs=86400000')
    assert.match(
      await run('rollback', 'shop', '--yes'),
      /collect: the method was removed; its 1 unfinished task will wait/,
    )
  })
})
