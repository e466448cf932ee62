import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { startCluster } from '../support/cluster.ts'

const run = promisify(execFile)
const root = resolve(import.meta.dirname, '../../..')
const examples = join(root, 'examples')

/** Returns the first TypeScript block after a heading of a page. */
function snippet(page: string, heading: string): string {
  const text = readFileSync(join(root, page), 'utf8')
  const [, code] = /```ts\n([\s\S]*?)```/.exec(text.slice(text.indexOf(`\n${heading}\n`))) ?? []
  assert.ok(code, `${page} has a TypeScript block under ${heading}`)
  return code
}

/** Starts a coordinator and a worker and signs in an operator. Both nodes run the examples and the documented services from one directory. */
async function setUp(t: TestContext, services: Record<string, string>) {
  const home = makeHome(t)
  const folder = join(home.directory, 'dist/services')
  for (const name of ['greeter', 'uptime']) cpSync(join(examples, name), join(folder, name), { recursive: true })
  for (const [name, code] of Object.entries(services)) {
    mkdirSync(join(folder, name), { recursive: true })
    writeFileSync(join(folder, name, 'main.ts'), code)
  }
  const { coordinator } = await startCluster(t, home, { workers: { 'worker-1': {} } })
  await coordinator.event('joined')
  const cwd = home.directory
  const runP2p = p2pRunner({ cwd })
  await runP2p('login')
  const call = async (name: string, ...args: string[]) => JSON.parse(await runP2p('call', name, ...args))
  return { cwd, call }
}

test('the examples and the documented services run on a coordinator and a worker', async (t) => {
  const { cwd, call } = await setUp(t, {
    my_service: snippet('docs/guides/services.md', '## With a class'),
  })
  // A worker announces its services once they have started, which is after it becomes ready.
  await eventually(
    () => p2p(['nodes', '--output', 'json'], { cwd }),
    ({ stdout }) => (JSON.parse(stdout) as { services: object }[]).every(({ services }) => 'uptime' in services),
  )
  const { hostname } = await call('system/get_system_info', '--node', 'coordinator-1')

  await t.test('the greeter responds on each node with the name of the coordinator', async () => {
    for (const node of ['coordinator-1', 'worker-1']) {
      assert.deepEqual(await call('greeter/greet', '--param', 'name=Ada', '--param', 'language=es', '--node', node), {
        greeting: 'Hola Ada',
        from: hostname,
      })
    }
    assert.deepEqual(await call('greeter/greeted', '--param', 'name=Ada', '--node', 'worker-1'), {
      name: 'Ada',
      times: 1,
    })
  })

  await t.test("the greeter's schema provides its help and rejects unknown parameters", async () => {
    const help = await p2p(['call', 'greeter/greet', '--help'], { cwd })
    assert.match(help.stdout, /Name to greet/)
    assert.match(help.stdout, /language/)
    const wrong = await p2p(['call', 'greeter/greet', '--params', '{"name":"Ada","language":"xx"}'], { cwd })
    assert.equal(wrong.code, 2)
    assert.match(wrong.stderr, /language/)
    const unknown = await p2p(['call', 'greeter/greeted', '--param', 'name=Nobody'], { cwd })
    assert.equal(unknown.code, 1)
    assert.match(unknown.stderr, /Nobody has not been greeted here/)
  })

  await t.test('uptime compares nodes and reports an unresponsive node with the reason', async () => {
    const nodes = ['coordinator-1', 'worker-1', 'worker-9'].flatMap((node) => ['--param', `nodes=${node}`])
    const { reports, failed } = await call('uptime/compare', ...nodes)
    assert.deepEqual(reports.map(({ node }: { node: string }) => node).sort(), ['coordinator-1', 'worker-1'])
    for (const { hostname: host, days } of reports) assert.deepEqual([host, days >= 0], [hostname, true])
    assert.equal(failed.length, 1)
    assert.deepEqual([failed[0].node, failed[0].code], ['worker-9', 'P2P_NETWORK_NODE_UNKNOWN'])
  })

  await t.test('the standalone client calls with the saved login and reports errors', async () => {
    const client = async (...args: string[]) => {
      const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg') }
      return run(process.execPath, [join(examples, 'client.ts'), ...args], { env })
    }
    const { stdout } = await client('greeter/greet', '{"name":"Ada"}', 'worker-1')
    assert.deepEqual(JSON.parse(stdout), { greeting: 'Hello Ada', from: hostname })
    await assert.rejects(client('greeter/gret', '{}'), {
      code: 1,
      stderr: /greeter\/greet.*\n\(P2P_RPC_METHOD_NOT_FOUND\)/,
    })
    await assert.rejects(client('greeter/greet', '{}', 'no node'), { code: 1, stderr: /\(P2P_RPC_INVALID_REQUEST\)/ })
    await assert.rejects(client(), { code: 2, stderr: /^Usage/ })
  })

  await t.test('the class in docs/guides/services.md runs as written', async () => {
    assert.deepEqual(await call('my_service/my_method', '--param', 'param=Ada'), { result: 'Hello Ada' })
  })
})

test("the greeter's own test passes without a cluster", async () => {
  const { NODE_TEST_CONTEXT: _inherited, ...env } = process.env
  const args = [
    '--conditions=source',
    '--import',
    'p2p-core/decorators',
    '--test',
    join(examples, 'greeter/main.test.ts'),
  ]
  const { stdout } = await run(process.execPath, args, { cwd: root, env })
  assert.match(stdout, /pass 3\n/)
})
