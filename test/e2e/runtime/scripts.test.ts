/* Runs one-off scripts as the services of a project, from a coordinator, on a worker. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, P2P, p2p, p2pRunner } from '../support/node-process.ts'
import { pythonService, wheelOf } from '../support/python-service.ts'

const PASSWORD = 'a long and odd passphrase'
const ON_WORKER = { count: 1, label: { node: 'worker-1' }, 'healthy-for': '0s' }

const ledger = (name: string): string => `import { defineService, method, z } from 'p2p-core/service'
import { cents } from './lib/money.ts'
import { twice } from 'twice'
const seen: string[] = []
export default defineService({ name: '${name}', version: '1.0.0', description: '', methods: {
  note: method({ description: '', on: 'ledger.noted', params: z.object({ text: z.string() }), handler: ({ text }) => seen.push(text) }),
  seen: method({ description: '', handler: () => seen.toSorted() }),
  caller: method({ description: '', handler: (_, { caller }) => [caller.service, twice(cents)].join(' ') }),
  reserved: method({ description: '', callers: ['reports'], handler: () => 'reserved' }),
} })`

const LEDGER_FILES = {
  'lib/money.ts': 'export enum Unit { Cent = 100 }\nexport const cents: number = Unit.Cent',
  'package.json': '{ "type": "module", "dependencies": { "twice": "1" } }',
  'node_modules/twice/package.json': '{ "name": "twice", "version": "1.0.0" }',
  'node_modules/twice/index.js': 'exports.twice = (number) => 2 * number',
}

test('a script runs as a service of its project', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const services = {
    ledger: { path: 'ledger', env: { REGION: 'eu' }, config: { days: 7 }, secrets: { KEY: { generate: true } } },
    reports: { path: 'reports' },
    worker: { path: 'worker', command: 'sleep 3600', env: { REGION: 'us' } },
  }
  for (const [name, listed] of Object.entries({ shop: services, blog: { ledger: services.ledger } })) {
    const placed = Object.entries(listed).map(([key, keys]) => [key, { ...keys, ...ON_WORKER }])
    await writeFolder(join(cwd, name, 'ledger'), { ...LEDGER_FILES, 'main.ts': ledger('ledger') })
    await writeFolder(join(cwd, name), {
      'p2p.yaml': stringify({ name, services: Object.fromEntries(placed) }),
      'reports/main.py': pythonService('pass'),
      'reports/rates.py': 'VAT = 20',
      'reports/requirements.txt': './tiny-1.5-py3-none-any.whl',
      'worker/README': '',
    })
    await wheelOf(join(cwd, name, 'reports'), '1.5')
    await run('deploy', name)
  }

  type Options = { args?: string[]; input?: string; env?: Record<string, string> }
  const script = async (service: string, path: string, source: string, { args = [], ...options }: Options = {}) => {
    await writeFolder(cwd, { [path]: source })
    return p2p(['exec', service, '--script', path, '--', ...args], { cwd, ...options })
  }
  const prints = async (expected: string, ...args: Parameters<typeof script>): Promise<void> => {
    const { code, stdout, stderr } = await script(...args)
    assert.equal(stderr + stdout, `${expected}\n`)
    assert.equal(code, 0)
  }
  const fails = async (code: number, expected: RegExp, ...args: Parameters<typeof script>): Promise<void> => {
    const result = await script(...args)
    assert.match(result.stderr, expected)
    assert.equal(result.code, code)
  }
  const SDK = "import { config, events, proxy, secrets, tasks } from 'p2p-core/script'\n"
  const PYTHON_SDK = 'import asyncio, sys\nfrom layers.script import events, proxy, run_async, tasks\n'

  await t.test('with its packages, files, settings, arguments and input', async () => {
    const source = `${SDK}import { twice } from 'twice'
      import { cents } from '../ledger/lib/money'
      import { text } from 'node:stream/consumers'
      enum Mode { Dry }
      if (import.meta.main) console.log(twice(cents), Mode.Dry, process.env.REGION, config.days, Object.keys(secrets)[0], ...process.argv.slice(2), await text(process.stdin))`
    await prints('200 0 eu 7 KEY --dry a b', 'shop-ledger', 'shop/scripts/fix.ts', source, {
      args: ['--dry', 'a'],
      input: 'b',
    })

    const python =
      'import sys, rates, tiny\nif __name__ == "__main__": print(rates.VAT, tiny.VERSION, *sys.argv[1:], input())'
    await prints('20 1.5 a b', 'shop-reports', 'fix.py', python, { args: ['a'], input: 'b' })
  })

  await t.test('with private methods, tasks and events, also if nothing awaits them at the top level', async () => {
    const source = `${SDK}async function main() {
        await events.publish('ledger.noted', { text: 'event' })
        await tasks.result((await proxy.ledger.later.note({ text: 'task' })).task)
        console.log(await proxy.ledger.caller(), process.env.REGION)
      }
      main()`
    await prints('shop-worker 200 us', 'shop-worker', 'calls.ts', source)

    const python = `${PYTHON_SDK}async def main():
  await events.publish("ledger.noted", {"text": "Python event"})
  await tasks.result((await proxy.ledger.later.note(text="Python task"))["task"])
  print(await proxy.ledger.caller(), end=" ")
asyncio.run(main())
print(run_async(proxy.ledger.reserved()))`
    await prints('shop-reports 200 reserved', 'shop-reports', 'calls.py', python)

    await eventually(
      () => script('shop-ledger', 'seen.ts', `${SDK}console.log(String(await proxy.ledger.seen()))`),
      ({ stdout }) => stdout === 'Python event,Python task,event,task\n',
    )
  })

  await t.test('with no more rights than the service', async () => {
    await fails(
      1,
      /^\w*Error.*only these services may call it/,
      'shop-worker',
      'a.ts',
      `${SDK}await proxy.ledger.reserved()`,
    )
    await fails(1, /may not call/, 'shop-ledger', 'a.ts', `${SDK}await proxy['blog-ledger'].seen()`)
    const asUser = `${SDK}await proxy.ledger.seen(undefined, { subject: { id: 'ada' } })`
    await fails(1, /subject/, 'shop-ledger', 'a.ts', asUser)
  })

  await t.test('and its errors and exit code reach the terminal', async () => {
    await fails(3, /^$/, 'shop-ledger', 'a.ts', 'process.exitCode = 3')
    await fails(1, /^Error: no luck\n.*a\.ts:2/, 'shop-ledger', 'a.ts', "type A = 1\nthrow new Error('no luck')")
    await fails(1, /SyntaxError: .*\(a\.ts:1:7\)/, 'shop-ledger', 'a.ts', 'const = 1')
    await fails(1, /imports \.\/b\.ts, which is not deployed/, 'shop-ledger', 'a.ts', "import './b.ts'")
    await fails(3, /^$/, 'shop-ledger', 'a.py', 'raise SystemExit(3)')
    await fails(1, /^Traceback.*\n.*a\.py", line 1.*\n +1 \/ 0\n/, 'shop-reports', 'a.py', '1 / 0')
    await fails(2, /expected a file that ends in/, 'shop-ledger', 'a.sh', 'true')
    await fails(2, /larger than 256 KiB/, 'shop-ledger', 'a.ts', ' '.repeat(300_000))
    await prints('large', 'shop-ledger', 'a.ts', `${'\n'.repeat(262_000)}console.log('large')`)
  })

  await t.test('and Ctrl-C stops it', async () => {
    await writeFolder(cwd, {
      'wait.ts': "console.log('waiting'); setInterval(() => {}, 1_000)",
      'wait.py': 'import time\nprint("waiting")\ntime.sleep(3600)',
    })
    for (const file of ['wait.ts', 'wait.py']) {
      const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg') }
      const child = spawn(process.execPath, [P2P, 'exec', 'shop-ledger', '--script', file], { cwd, env })
      await once(child.stdout, 'data')
      child.kill('SIGINT')
      assert.deepEqual(await once(child, 'exit'), [130, null])
    }
  })

  await t.test('only for users who may deploy the project, and the audit log says who ran what', async () => {
    const as = async (name: string, role: string, project: string): Promise<Options> => {
      const env = { XDG_CONFIG_HOME: join(cwd, `xdg-${name}`) }
      const password = { P2P_USER_PASSWORD: PASSWORD }
      await p2pRunner({ cwd, env: password })('users', 'add', name, '--role', role, '--project', project, '--password')
      const { ca_fingerprint: fingerprint } = JSON.parse(await p2pRunner({ cwd })('ca', 'show', '-o', 'json'))
      await p2pRunner({ cwd, env: { ...env, ...password } })(
        'login',
        cluster.url,
        '--name',
        name,
        '--fingerprint',
        fingerprint,
      )
      return { env }
    }
    const source = "console.log('hello')"
    await prints('hello', 'shop-ledger', 'shop/scripts/hello.ts', source, await as('ada', 'operator', 'shop'))
    for (const user of [await as('bob', 'viewer', 'shop'), await as('eve', 'operator', 'blog')]) {
      const { code, stdout } = await script('shop-ledger', 'shop/scripts/hello.ts', source, user)
      assert.deepEqual({ isRefused: code !== 0, stdout }, { isRefused: true, stdout: '' })
    }

    const line = new RegExp(`ada.*shop-ledger.*on worker-1: script sha256:${hash('sha256', source)} scripts/hello.ts`)
    assert.match(await run('audit'), line)
  })

  await t.test('p2p call says that a method is private', async () => {
    for (const args of [
      ['shop-ledger/seen'],
      ['shop-ledger/note', 'text=a'],
      ['shop-ledger/seen', '--node', 'worker-1'],
    ])
      assert.match((await p2p(['call', ...args], { cwd })).stderr, /is private.*p2p exec shop-ledger --script FILE/)
    assert.match((await p2p(['call', 'shop-ledger/absent', 'a=1'], { cwd })).stderr, /has no method "absent"/)
  })
})
