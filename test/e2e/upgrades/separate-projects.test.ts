/* Release 3.20 let productions reach each other in ways that now need a grant. Its clusters are upgraded while they do so. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { installedProgram, packProgram } from '../../../scripts/install-program.ts'
import { previousRelease, RELEASE_3_20 } from '../../../scripts/previous-release.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pythonService } from '../support/python-service.ts'

/** Publishes `topic`, records the events of `hears`, and calls what it is asked to. */
const probe = (name: string, topic: string, hears: string): string => `
import { defineService, method } from 'p2p-core/service'
const heard = new Set()
const open = (handler) => method({ description: 'x', public: true, handler })
export default defineService({
  name: '${name}', version: '1.0.0',
  initialize(service) { service.events.subscribe('${hears}', ({ text }) => void heard.add(text)) },
  methods: {
    say: open(async ({ text }, { service }) => (await service.events.publish('${topic}', { text }), text)),
    heard: open(() => [...heard].join()),
    ask: open(({ to, name }, { service }) => service.proxy[to][name]().catch((error) => error.code)),
    who: open((_, { service }) => service.name),
    inner: method({ description: 'x', handler: () => 'inner' }),
  },
})`

const PAYROLL = `@service_method
async def used(self): return "used"
@service_method
async def unused(self): return "unused"
@service_method(public=True)
async def marked(self): return "marked"`

test('productions keep what they relied on through an upgrade from 3.20, and nothing else', {
  skip: typeof process.execve !== 'function' && 'this Node cannot replace a running program',
}, async (t) => {
  const command = previousRelease(RELEASE_3_20)
  const home = makeHome(t)
  const cwd = home.directory
  const { url, operatorFile } = await startCluster(t, home, {
    coordinatorId: 'c1',
    workers: { w1: {} },
    config: { rate_limit_enabled: false },
    start: { command, isReplaceable: true },
  })
  const api = { url, ...(await signIn(url, operatorFile)) }
  const oldCli = p2pRunner({ cwd, command, includesStderr: true })
  const newCli = p2pRunner({ cwd, includesStderr: true })
  await oldCli('login', '--credential-file', operatorFile)

  const call = async (method: string, params: object = {}): Promise<string> => {
    const request = { jsonrpc: '2.0', id: 1, method, params }
    const body = await send<{ result?: string; error?: { message: string } }>(api, 'POST', '/rpc', request)
    return String(body.result ?? body.error?.message)
  }
  const until = (ask: () => Promise<string>, pattern: RegExp) =>
    eventually(
      () => ask().catch(String),
      (text) => pattern.test(text),
    )
  const ask = (from: string, to: string, name: string) => () => call(`${from}/ask`, { to, name })
  const hears = (from: string, to: string, text: string) =>
    until(() => call(`${from}/say`, { text }).then(() => call(`${to}/heard`)), new RegExp(text))
  const grantsOf = async (project: string): Promise<string[]> =>
    JSON.parse(await p2pRunner({ cwd })('projects', 'allow', project, '-o', 'json')).grants

  const onWorker = { count: 1, 'healthy-for': '0s', label: { node: 'w1' } }
  const write = (name: string, files: Record<string, string>) => {
    const keys = Object.keys(files).map((path) => path.split('/')[0] ?? '')
    const services = Object.fromEntries(keys.map((key) => [key, { path: key, ...onWorker }]))
    return writeFolder(join(cwd, name), {
      ...files,
      'p2p.yaml': stringify({ name, services, environments: { staging: {} } }),
    })
  }
  await write('shop', {
    'api/main.ts': probe('api', 'orders.placed', 'orders.*'),
    'pay/main.py': pythonService(PAYROLL),
  })
  await write('books', { 'api/main.ts': probe('api', 'books.closed', 'orders.*') })
  await writeFolder(join(cwd, 'mailer'), { 'main.ts': probe('mailer', 'mail.sent', 'books.closed') })
  await oldCli('deploy', 'shop')
  await oldCli('deploy', 'books')
  await oldCli('deploy', 'books', '--environment', 'staging')
  await oldCli('deploy', 'mailer', '--count', '1', '--healthy-for', '0s', '--label', 'node=w1')

  async function productionWorks(stage: string): Promise<void> {
    await hears('shop-api', 'books-api', `order-${stage}`)
    await hears('books-api', 'mailer', `books-${stage}`)
    await until(ask('books-api', 'shop-api', 'inner'), /^inner$/)
    await until(ask('books-api', 'mailer', 'inner'), /^inner$/)
    await until(() => call('shop-pay/used'), /^used$/)
    await until(() => call('shop-pay/marked'), /^marked$/)
  }
  await productionWorks('before')
  await until(ask('books-staging-api', 'shop-api', 'who'), /^shop-api$/)
  await until(() => oldCli('projects', 'allow', 'books-staging'), /books-staging-api → shop-api\/who/)

  const tarball = packProgram(installedProgram(), cwd)
  await t.test('the upgrade names the affected projects first', async () => {
    const plan = await newCli('upgrade', tarball, '--dry-run')
    assert.match(plan, /books: subscribes to orders\.\*/)
    assert.match(plan, /books-staging: calls shop-api\/who/)
  })

  await t.test('an upgraded worker changes nothing under the earlier leader', async () => {
    await newCli('upgrade', tarball, '--node', 'w1')
    await productionWorks('mixed')
  })

  await t.test('the upgraded leader turns what productions relied on into grants', async () => {
    await newCli('upgrade', tarball)
    await until(async () => (await p2p(['status'], { cwd })).stdout, /books has grants that no admin has confirmed/)
    await until(ask('mailer', 'shop-pay', 'unused'), /ACCESS_DENIED/)
    await until(() => call('shop-pay/unused'), /^unused$/)
    await productionWorks('after')

    assert.deepEqual(await grantsOf('books'), ['mailer', 'shop', 'mailer/inner'])
    assert.deepEqual(await grantsOf('shop'), ['shop-api/inner', 'shop-pay/used'])
    assert.deepEqual(await grantsOf('books-staging'), [])
    await until(ask('books-staging-api', 'shop-api', 'who'), /ACCESS_DENIED/)
  })

  await t.test('an admin keeps or removes each grant', async () => {
    assert.match(await newCli('projects', 'allow', 'books'), /To keep them, run: +p2p projects allow books mailer /)
    await newCli('projects', 'allow', 'books', 'mailer', 'mailer/inner', 'shop')
    await newCli('projects', 'allow', 'shop', 'shop-api/inner', 'shop-pay/used', '--remove')

    await until(ask('mailer', 'shop-pay', 'used'), /ACCESS_DENIED/)
    await until(ask('books-api', 'shop-api', 'inner'), /ACCESS_DENIED/)
    await hears('shop-api', 'books-api', 'order-kept')
    await until(async () => `${(await p2p(['status'], { cwd })).stdout.includes('no admin has confirmed')}`, /false/)
  })
})
