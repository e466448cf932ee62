/* `p2p types` without a cluster, checked with the real compiler: a correct project compiles, and each mistake in it does not. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { tryChild } from '../../../src/platform/os/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { p2pRunner } from '../support/node-process.ts'
import { copyShop } from '../support/shop-example.ts'

const root = resolve(import.meta.dirname, '../../..')
const IMPORT = `import { BaseService, defineService, method, serviceMethod, z } from 'p2p-core/service'\n`

const PROJECT = {
  'package.json': '{ "type": "module" }',
  'tsconfig.json': readFileSync(join(root, 'examples/shop/tsconfig.json'), 'utf8'),
  'p2p.yaml': `name: app
services:
  db: { database: "postgres:17" }
  orders: { path: orders, env: { DATABASE_URL: "{url:db}", OLD_URL: "postgresql://real.example/app" } }
  billing: { path: billing, config: { currency: eur } }
  audit: { path: audit }
  mail: { path: mail }
`,
  'topics.ts': `import 'p2p-core/service'
declare module 'p2p-core/service' {
  interface Topics { 'orders.closed': { id: number; at: Date } }
}`,
  // It calls itself and billing, which calls it in turn.
  'orders/main.ts': `${IMPORT}
const hosts = ['DATABASE_URL', 'OLD_URL'].map((name) => new URL(process.env[name] as string).hostname)
if (hosts.some((host) => !host.endsWith('.invalid'))) throw new Error('Got a real address')
setInterval(() => console.log('Never ends'), 10)

interface Placed { id: number; at: Date; lines: { cents: number; note: string }[] }

export default defineService({
  name: 'orders',
  description: '',
  initialize() { throw new Error('Must not start') },
  methods: {
    total: method({ description: '', handler: () => ({ cents: 5, at: new Date() }) }),
    twice: method({ description: '', handler: async (_, { service }) => (await service.proxy.orders.total()).cents * 2 }),
    lines: method({ description: '', stream: true, async *handler() { yield { line: 1 } } }),
    place: method({
      description: '',
      params: z.strictObject({ id: z.int() }),
      result: z.object({ receipt: z.string() }),
      async handler({ id }, { service }) {
        const { proxy, events } = service
        const placed: Placed = { id, at: new Date(), lines: [] }
        await events.publish('orders.placed', placed)
        await events.publish('orders.placed', { id, at: new Date(), lines: [{ cents: 1, note: '' }], more: true })
        await events.publish('orders.closed', { id, at: new Date() })
        await events.publish('prices.changed')
        await proxy.mail.later.send({ to: 'ada' }, { delayMs: 5 })
        await proxy['app-billing'].local.ping()
        await proxy.system.get_system_info()
        const { count } = await proxy.mail.send({ to: 'bob' })
        for await (const { line } of await proxy.orders.lines()) line.toFixed(count)
        return { receipt: String(count) }
      },
    }),
    pay: method({ description: '', handler: async (_, { service: { proxy } }) => (await proxy.billing.charge({ cents: 7 })).receipt.trim() }),
  },
})`,
  'billing/main.ts': `${IMPORT}
export class Run extends BaseService {
  readonly currency = String.prototype.toUpperCase.call(this.config['currency'])
  readonly orders = this.proxy.orders

  override initialize() {
    this.events.subscribe('orders.*', ({ id }) => void id.toFixed())
    this.events.subscribe('orders.closed', ({ at }, { service }) => void [at.trim(), service.name])
    this.events.subscribe('prices.changed', (data: { any: string }) => void data)
    this.events.subscribe('mail.sent', ({ to }) => void to.trim(), { data: z.object({ to: z.string() }) })
    this.events.subscribe('orders.placed', ({ id }) => void id, { data: z.object({ id: z.int().min(1), own: z.string() }) })
  }

  @serviceMethod({ description: '', params: z.object({ cents: z.int() }) })
  async charge({ cents }: { cents: number }) {
    const { at } = await this.proxy.orders.total()
    return { receipt: at.trim() + cents }
  }

  @serviceMethod({ description: '', on: 'orders.placed', params: z.object({ lines: z.array(z.object({ cents: z.int() })) }) })
  bill() {}

  helper() {}
}`,
  'audit/main.ts': `${IMPORT}
export default defineService({
  name: 'audit',
  description: '',
  methods: {
    note: method({ description: '', on: ['orders.*', 'mail.sent'], params: z.object({ id: z.int() }), handler() {} }),
  },
})`,
  'mail/main.py': `from dataclasses import dataclass
from datetime import datetime
from layers.service import BaseService, service_method

@dataclass
class Sent:
    count: int

class Run(BaseService):
    @service_method()
    async def send(self, to: str) -> Sent:
        self.events.publish("mail.sent", {"id": 1, "to": to})
        return Sent(1)

    @service_method(on="orders.placed")
    async def confirm(self, at: datetime) -> None: ...
`,
}

const MISTAKES: Record<string, [from: string, to: string][]> = {
  'orders/main.ts': [
    ['proxy.billing.charge', 'proxy.biling.charge'],
    ['proxy.billing.charge', 'proxy.billing.chrage'],
    ['proxy.billing.charge', 'proxy.billing.helper'],
    ['{ cents: 7 }', "{ cents: '7' }"],
    ['proxy.mail.later', 'proxy.mial.later'],
    ['later.send', 'later.sned'],
    ["{ to: 'ada' }", '{ to: 1 }'],
    ["{ to: 'bob' }", "{ to: 'bob', cc: '' }"],
    ['const { count }', 'const { total: count }'],
    ['total()).cents', 'total()).euros'],
    ['line.toFixed(count)', 'line.trim()'],
    ['.receipt.trim()', '.receipt.toFixed()'],
    ["'orders.placed', placed", "'orders.plcaed', placed"],
    ["'orders.placed', placed", "'orders.placed'"],
    ['{ cents: 1, note', "{ cents: '1', note"],
    ['{ id, at: new Date(), lines: [{', '{ at: new Date(), lines: [{'],
    ['{ id, at: new Date(), lines: [{', '{ id, lines: [{'],
    ["closed', { id, at: new Date() }", "closed', { id, at: 5 }"],
    ["'prices.changed'", "'price.changed'"],
  ],
  'billing/main.ts': [
    ["'orders.*'", "'order.*'"],
    ["subscribe('orders.closed'", "subscribe('orders.close'"],
    ["subscribe('mail.sent'", "subscribe('mail.send'"],
    ['id.toFixed()', 'id.trim()'],
    ['[at.trim()', '[at.getTime()'],
    ['to.trim()', 'to.toFixed()'],
    ['id: z.int().min(1)', 'id: z.string()'],
    ["on: 'orders.placed'", "on: 'orders.plcaed'"],
  ],
  'audit/main.ts': [
    ["'orders.*'", "'ordres.*'"],
    ["'mail.sent'", "'mail.snet'"],
  ],
}

function projectFolder(t: TestContext, files: Record<string, string> = {}) {
  const cwd = temporaryDirectory(t)
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text)
  }
  for (const [path, text] of Object.entries(files)) write(path, text)

  mkdirSync(join(cwd, 'node_modules/@types'), { recursive: true })
  for (const name of ['node', 'pg'])
    symlinkSync(join(root, 'node_modules/@types', name), join(cwd, 'node_modules/@types', name))

  const env = { XDG_CONFIG_HOME: join(cwd, '.xdg'), DATABASE_URL: 'postgresql://real.example/app', CI: '' }
  const compile = async (): Promise<string> => (await tryChild(join(root, 'node_modules/.bin/tsc'), [], { cwd })).stdout
  return { cwd, write, compile, run: p2pRunner({ cwd, env }) }
}

test('each mistake in a correct project fails to compile', async (t) => {
  const { write, compile, run } = projectFolder(t, PROJECT)
  await run('types', '--file', 'services.ts')
  assert.equal(await compile(), '')

  // Each mistake is in a copy of its file, so that one run of the compiler finds all.
  const copies = Object.entries(MISTAKES).flatMap(([path, mistakes]) =>
    mistakes.map(([from, to], index) => {
      const text = PROJECT[path as keyof typeof PROJECT]
      const copy = path.replace('main', `mistake-${index}`)
      assert.ok(text.includes(from), from)
      write(copy, text.replace(from, to))
      return { copy, to }
    }),
  )
  const errors = await compile()
  assert.deepEqual(
    copies.filter(({ copy }) => !errors.includes(`${copy}(`)),
    [],
  )
  assert.doesNotMatch(errors, /main\.ts\(|error TS1[01]\d\d:/)
})

test('writing the file again does not turn a misspelling into a topic', async (t) => {
  const { write, compile, run } = projectFolder(t, {
    ...PROJECT,
    'orders/main.ts': PROJECT['orders/main.ts'].replace("'orders.placed'", "'orders.plcaed'"),
    'billing/main.ts': PROJECT['billing/main.ts'].replace("on: 'orders.placed'", "on: 'orders.paced'"),
  })
  await run('types', '--file', 'services.ts')
  assert.match(await compile(), /orders\.paced[^]*orders\.plcaed/)

  write('audit/main.ts', `${IMPORT}import 'missing-package'`)
  await assert.rejects(run('types'), /Cannot read the methods of audit[^]*missing-package/)
  assert.match(await run('types', 'mail', '--fetch'), /createMailClient/)
})

test('the shop has current types, which p2p test keeps so', async (t) => {
  const { cwd, write, compile, run } = projectFolder(t)
  copyShop(cwd)
  write('package.json', '{ "type": "module" }')

  const check = (): Promise<string> => run('types', '--file', 'services.ts', '--check')
  await check()
  assert.equal(await compile(), '')

  write('delivery/main.py', readFileSync(join(cwd, 'delivery/main.py'), 'utf8').replace('def estimate', 'def plan'))
  await assert.rejects(check(), /out of date/)
  await run('test', 'orders', '--no-database')
  await check()
})
