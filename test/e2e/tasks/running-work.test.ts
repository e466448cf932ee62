import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

/** Its work notes when it begins, and ends once the test has created a file with its name. */
const reports = (version: string, notes: string): string => `
import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { defineService, method } from 'p2p-core/service'

const note = (text) => appendFileSync('${notes}/log', text + '\\n')
async function work(name, task) {
  note(name + ' began in ${version}, attempt ' + (task?.attempt ?? 'none'))
  while (!existsSync('${notes}/' + name)) await sleep(50)
  note(name + ' ended in ${version}')
}
const open = (handler, more) => method({ description: 'x', public: true, timeoutMs: 600_000, handler, ...more })

export default defineService({ name: 'reports', version: '1.0.0', description: 'x', methods: {
  version: open(() => '${version}'),
  order: open(({ what, name }, { service }) => service.proxy.reports.later[what]({ name })),
  state: open(async ({ task }, { service }) => (await service.tasks.get(task)).state),
  direct: open(({ name }) => work(name)),
  long: open(({ name }, { task }) => work(name, task), { retry: { attempts: 1 } }),
  steps: open(async ({ name }, { task }) => {
    await task.step('first', () => work(name, task))
    await task.step('second', () => note(name + ' went on in ${version}'))
  }, { retry: { attempts: 1 } }),
  crash: open(({ name }, { task }) => work(name, task).then(() => process.exit(1)), { retry: { attempts: 1 } }),
} })`

test('running work survives a deploy, a rollback, a reload and a crashing neighbour', {
  skip: process.platform !== 'linux' && 'only Linux can reload',
}, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const notes = join(cwd, 'notes')
  const config = home.config('c1', {
    port: await freePort(),
    bind_address: '127.0.0.1',
    coordinator_mode: true,
    rate_limit_enabled: false,
  })
  const node = startNode(t, config, { cwd, isAlone: true })
  const run = p2pRunner({ cwd, includesStderr: true })
  const call = async (method: string, params = {}) =>
    JSON.parse(await p2pRunner({ cwd })('call', `shop-reports/${method}`, JSON.stringify(params)))
  const until = (isTrue: () => boolean | Promise<boolean>) =>
    eventually(async () => isTrue(), Boolean).catch(() =>
      assert.fail(`${String(isTrue)}\n${JSON.stringify(noted(''))}\n${node.output()}`),
    )
  const noted = (name: string): string[] => {
    const lines = existsSync(join(notes, 'log')) ? readFileSync(join(notes, 'log'), 'utf8').split('\n') : []
    return lines.filter((line) => line.startsWith(name))
  }
  const begin = async (what: string, name: string): Promise<string> => {
    const { task } = await call('order', { what, name })
    await until(() => noted(name).length > 0)
    return task
  }
  const release = (...names: string[]): void => names.forEach((name) => writeFileSync(join(notes, name), ''))
  const reach = (state: string, task: string) =>
    until(async () => (await call('state', { task }).catch(() => undefined)) === state)
  const deploy = (version: string): Promise<string> => {
    writeFileSync(join(cwd, 'shop/reports/main.js'), reports(version, notes))
    return run('deploy', 'shop')
  }

  mkdirSync(notes)
  mkdirSync(join(cwd, 'shop/reports'), { recursive: true })
  const service = {
    path: 'reports',
    count: 1,
    'healthy-for': '1s',
    grant: [`write=${notes}`],
    update: { order: 'start-first' },
  }
  writeFileSync(join(cwd, 'shop/p2p.yaml'), JSON.stringify({ name: 'shop', services: { reports: service } }))
  await until(() => node.output().includes('Ready: '))
  await run('login')
  await deploy('v1')

  await t.test('a deploy and a rollback neither interrupt work nor wait for it', async () => {
    const tasks = [await begin('long', 'export'), await begin('steps', 'import')]
    const direct = run('call', 'shop-reports/direct', '{"name":"query"}', '--timeout', '10m')
    await until(() => noted('query').length > 0)

    assert.match(await deploy('v2'), /The old instance shop-reports#1 on c1 is finishing 2 tasks and 1 call/)
    tasks.push(await begin('long', 'invoice'))
    await deploy('v3')
    await run('rollback', 'shop', '--yes')
    assert.equal(await call('version'), 'v2')
    await until(() => /Old instance is finishing 1 task/.test(node.output()))
    assert.match(
      await run('services'),
      /shop-reports#1 on c1 is finishing 2 tasks[^]*shop-reports#2 on c1 is finishing 1 task/,
    )
    assert.match(await run('why', 'shop-reports'), /shop-reports#1 on c1 is finishing 2 tasks/)

    release('export', 'import', 'query', 'invoice')
    await direct
    for (const task of tasks) await reach('succeeded', task)
    assert.deepEqual(noted('export'), ['export began in v1, attempt 1', 'export ended in v1'])
    assert.deepEqual(noted('import'), ['import began in v1, attempt 1', 'import ended in v1', 'import went on in v2'])
    assert.deepEqual(noted('invoice'), ['invoice began in v2, attempt 1', 'invoice ended in v2'])
    await until(async () => !(await run('services')).includes('old instance'))
  })

  await t.test('a reload waits for running tasks, and the node serves meanwhile', async () => {
    const tasks = [await begin('long', 'backup'), await begin('steps', 'refund')]
    const reloaded = run('service', 'reload', '--config', config)
    await until(() => node.output().includes('for 2 tasks to finish'))
    assert.equal(await call('version'), 'v2')

    release('backup', 'refund')
    assert.match(await reloaded, /Waiting up to 45 s for 2 tasks to finish\nReloaded/)
    for (const task of tasks) await reach('succeeded', task)
    assert.deepEqual(noted('backup'), ['backup began in v2, attempt 1', 'backup ended in v2'])
    assert.deepEqual(noted('refund'), ['refund began in v2, attempt 1', 'refund ended in v2', 'refund went on in v2'])
  })

  await t.test('a task that exits its process costs its neighbours no attempt', async () => {
    const tasks = [await begin('long', 'mail-1'), await begin('long', 'mail-2')]
    const crashing = await begin('crash', 'exit')
    release('exit')
    await until(() => node.output().includes('Service exited and is restarting'))

    release('mail-1', 'mail-2')
    await reach('dead', crashing)
    for (const task of tasks) await reach('succeeded', task)
    assert.deepEqual(
      noted('mail').filter((line) => /attempt (?!1$)/.test(line)),
      [],
    )
  })
})
