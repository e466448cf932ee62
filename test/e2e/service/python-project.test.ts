/* Python services as a user deploys them, on nodes with a sandbox. */
import assert from 'node:assert/strict'
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runChild } from '../../../src/platform/os/index.ts'
import { stringify } from 'yaml'
import { SANDBOX } from '../../../scripts/parts.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pythonService, wheelOf } from '../support/python-service.ts'
import { service } from '../support/service-node.ts'

const skip = isLeftOut('python tools') || isLeftOut('bubblewrap')

const STOCK = `seen = []
@service_method(public=False)
async def reserve(self, item: str, count: int = 1) -> list[str]:
  await self.events.publish("reserved", {"item": item, "count": count})
  return [item, tiny.VERSION, self.secrets["KEY"], os.environ["MODE"], self.config["unit"]]
@service_method(on="reserved")
async def record(self, item: str):
  await self.proxy.orders.later.confirm(item=item)
@service_method(public=True)
async def look(self, path: str): return [os.path.exists(path), [name for _, name in socket.if_nameindex()]]
@service_method(public=True)
def write(self, own: bool): open("file" if own else __file__ + ".bak", "w").close()
@service_method(public=True, cache_ttl=600)
async def random(self): return os.urandom(8).hex()
@service_method(public=True)
def command(self):
  (pathlib.Path.home() / ".cache/tiny").mkdir(parents=True)
  return subprocess.check_output(["tiny"], text=True)
@service_method(public=True)
def save(self): tiny_cache.save()`

const ORDERS = service(
  'orders',
  `place: method({ description: 'x', public: true, handler: (_, { service }) => service.proxy.stock.reserve({ item: 'lamp' }) }),
  confirm: method({ description: 'x', handler: ({ item }, { service }) => service.logger.info('confirmed ' + item) })`,
)

/** Returns a directory with the system's commands, except Python. */
function pathWithoutPython(directory: string): string {
  mkdirSync(directory)
  for (const name of readdirSync('/usr/bin').filter((each) => !each.startsWith('python'))) {
    symlinkSync(join('/usr/bin', name), join(directory, name))
  }
  return directory
}

test('Python services are created, tested, built, deployed, called and updated', { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const start = { env: { PATH: `${SANDBOX}:/usr/bin:/bin` } }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd, includesStderr: true })
  const call = async (...words: string[]): Promise<unknown> => JSON.parse(await p2pRunner({ cwd })('call', ...words))
  const failure = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, { cwd })
    assert.notEqual(code, 0, stdout + stderr)
    return stdout + stderr
  }
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  await t.test('the service that p2p init writes', async () => {
    await run('init', 'greeter', '--python')
    assert.match(await run('test', 'greeter'), /Ran 2 tests/)
    await run('deploy', 'greeter', '--healthy-for', '0s')

    assert.deepEqual(await call('greeter/greet', 'name=Ada'), { greeting: 'Hello Ada' })
    assert.match(await failure('call', 'greeter/greet'), /name: is missing/)
    assert.match(await run('types', 'greeter'), /name: string[^]*greeting: string/)
    assert.match(JSON.stringify(await getJson(api, '/openapi.json')), /"rpc\.greeter\.greet\.result":.{0,99}"greeting"/)
  })

  await t.test('p2p test uses the virtual environment, or says how to create one', async () => {
    await run('init', 'tested', '--python')
    await writeFolder(join(cwd, 'tested'), { 'test_package.py': 'import tiny' })
    assert.match(await failure('test', 'tested'), /No module named 'tiny'[^]*python3 -m venv \.venv/)

    const create =
      'import glob, venv; venv.create(".venv"); open(glob.glob(".venv/lib/*/site-packages")[0] + "/tiny.py", "w")'
    await runChild('python3', ['-c', create], { cwd: join(cwd, 'tested') })
    assert.match(await run('test', 'tested'), /Ran 2 tests/)
  })

  await t.test('a broken or incompatible version leaves the running one', async () => {
    await writeFolder(join(cwd, 'greeter'), { 'main.py': pythonService('def greet(self) -> :\n  pass') })
    assert.match(await failure('deploy', 'greeter', '--healthy-for', '0s'), /SyntaxError: .*main\.py:4/)

    const source = pythonService('@service_method\nasync def greet(self, name: int): pass')
    await writeFolder(join(cwd, 'greeter'), { 'main.py': source })
    const { stdout, stderr } = await p2p(['plan', 'greeter'], { cwd })
    assert.match(stdout + stderr, /greet.*name/)
    assert.deepEqual(await call('greeter/greet', 'name=Ada'), { greeting: 'Hello Ada' })
  })

  for (const [name, build] of [['installed', undefined] as const, ['built', true] as const]) {
    await t.test(`a project whose packages are ${name}`, async () => {
      const release = `python3 -c 'import main, tiny; print("release sees", tiny.VERSION)'`
      const stock = {
        path: 'stock',
        build,
        release,
        secrets: { KEY: 'key' },
        env: { MODE: name },
        config: { unit: 'kg' },
      }
      const services = { stock: { ...stock, 'healthy-for': '0s' }, orders: { path: 'orders', 'healthy-for': '0s' } }
      await writeFolder(join(cwd, name), {
        'p2p.yaml': stringify({ name, services }),
        'orders/main.ts': ORDERS,
        'stock/main.py': pythonService(STOCK, 'import os, pathlib, socket, subprocess, tiny, tiny_cache'),
        'stock/requirements.txt': '--no-index\n--find-links .\ntiny==7\n',
      })
      await wheelOf(join(cwd, name, 'stock'), '7')
      await p2p(['secrets', 'set', `${name}/key`], { cwd, input: 'sesame-seed' })
      assert.doesNotMatch(await run('deploy', name), /warning/i)

      assert.deepEqual(await call(`${name}-orders/place`), ['lamp', '7', 'sesame-seed', name, 'kg'])
      const logged = (key: string, pattern: RegExp) =>
        eventually(
          () => run('logs', `${name}-${key}`),
          (text) => pattern.test(text),
        )
      await logged('orders', /confirmed lamp/)
      const output = await logged('stock', /release sees 7/)
      assert.equal(output.includes('Installing the packages'), !build)
      assert.match(await failure('call', `${name}-stock/reserve`, 'item=a'), /stock\/reserve is private/)
      assert.equal(await call(`${name}-stock/random`), await call(`${name}-stock/random`))

      assert.deepEqual(await call(`${name}-stock/look`, `path=${cluster.operatorFile}`), [false, ['lo']])
      await call(`${name}-stock/write`, 'own=true')
      const [, trace = ''] = /--trace (\w+)/.exec(await failure('call', `${name}-stock/write`, 'own=false')) ?? []
      const traced = await eventually(
        () => run('logs', '--trace', trace),
        (text) => text.includes('Read-only'),
      )
      assert.match(traced, /OSError: .*self\.data_directory[^]*main\.py:15/)

      assert.equal(await call(`${name}-stock/command`), '7\n')
      await failure('call', `${name}-stock/save`)
      await logged('stock', /The package tiny_cache writes into its own folder/)
    })
  }

  await t.test('a node without Python gets no such service', async () => {
    const worker = await cluster.addWorker('worker-1', {})
    await worker.event('joined')
    await worker.stop()
    await cluster.launch('worker-1', { env: { PATH: pathWithoutPython(join(cwd, 'bin')) } }).event('joined')
    await eventually(
      () => run('nodes'),
      (text) => /worker-1.*alive/.test(text),
    )

    await run('init', 'other', '--python')
    const refusal = await failure('deploy', 'other', '--label', 'node=worker-1')
    assert.match(refusal, /worker-1 has no python3.*nstall Python 3\.9 or later/)
  })
})
