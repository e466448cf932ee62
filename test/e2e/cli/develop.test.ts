import assert from 'node:assert/strict'
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { startDev } from '../support/dev-process.ts'
import { eventually, freePort, p2p, p2pRunner } from '../support/node-process.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'

/** Returns the command lines that contain a path, where the system exposes them. */
function processesNaming(path: string): string[] {
  if (process.platform !== 'linux') return []
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name))
  const commands = pids.map((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')
    } catch {
      // The process has exited in the meantime.
      return ''
    }
  })
  return commands.filter((command) => command.includes(path))
}

test('a service is created, tested, run and edited while running, and leaves nothing behind', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  const run = (...args: string[]) => p2p(args, { cwd, env })
  const greet = async () => {
    const { stdout, stderr } = await run('call', 'shop/greet', '--param', 'name=Ada', '--profile', 'dev')
    return stdout === '' ? stderr : (JSON.parse(stdout) as { greeting: string }).greeting
  }

  for (const style of [['shop'], ['till', '--class'], ['page', '--web']]) {
    const made = await run('init', ...style)
    assert.equal(made.code, 0, made.stderr)
    const tested = await run('test', style[0] as string)
    assert.equal(tested.code, 0, tested.stdout + tested.stderr)
    assert.match(tested.stdout, /pass 2/)
  }
  const main = join(cwd, 'shop/main.ts')
  const source = readFileSync(main, 'utf8')
  const failing = source.replace('Hello', 'Goodbye')
  writeFileSync(main, failing)
  assert.notEqual((await run('test', 'shop')).code, 0, 'a failing test is reported')
  writeFileSync(main, source)

  writeFileSync(main, source.replace('return {', 'return { {'))
  const dev = startDev(t, ['shop', '--port', String(await freePort())], env, cwd)
  await dev.said(/https:\/\/127\.0\.0\.1:\d+\/dashboard#login=[\w-]{43}\n/)
  await dev.said(/shop cannot start: .*main\.ts:\d+:\d+/)
  writeFileSync(main, source)
  await dev.said(/p2p call shop\/greet --param name=… --profile dev\n/)
  assert.equal(await greet(), 'Hello Ada')

  writeFileSync(main, source.replace('Hello', 'Bonjour'))
  await dev.said(/shop reloaded in \d+ ms/)
  assert.equal(await greet(), 'Bonjour Ada')

  writeFileSync(main, source.replace('return {', 'return { {'))
  await dev.said(/shop not reloaded: .*main\.ts:\d+:\d+/)
  await dev.said(/> \d+ \| .*return \{ \{ greeting/)
  await dev.said(/The previous version is still running/)
  assert.equal(await greet(), 'Bonjour Ada')

  writeFileSync(
    main,
    source.replace('service.metrics', "if (name === 'Ada') throw new Error('a bug')\nservice.metrics"),
  )
  await dev.said(/shop reloaded/)
  assert.match(await greet(), /failed on node dev/)
  await dev.said(/Error: a bug/)
  await dev.said(/> \d+ \| .*throw new Error\('a bug'\)/)

  assert.equal(await dev.stop(), 0)
  assert.match(await greet(), /Profile "dev" not found/)
  assert.ok(!existsSync(join(cwd, 'xdg/p2p/ca-dev.pem')))
  assert.deepEqual(processesNaming(cwd), [])
})

test('services in one folder call each other and get their dependencies during development', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text)
  }
  const service = (name: string, imports: string, handler: string): string =>
    `import { defineService, method } from 'p2p-core/service'\n${imports}
export default defineService({ name: '${name}', description: '', methods: {
  go: method({ description: '', public: true, ${handler} }) } })`
  write('shared/unit.ts', "export const unit: string = 'kg'")
  write('services/scale/main.ts', service('scale', "import { unit } from '../../shared/unit'", 'handler: () => unit'))
  const told = '{ unit: await service.proxy.scale.go(), code: service.secrets.code, colour: service.config.colour }'
  write('services/till/main.ts', service('till', '', `async handler(_, { service }) { return ${told} }`))
  write('services/till/manifest.json', '{"secrets":["code"],"config":{"colour":"red"}}')
  write('services/till/config.dev.yaml', 'colour: blue')
  const dev = startDev(t, ['services', '--port', String(await freePort())], env, cwd)
  const [remedy] = /p2p secrets set code --profile dev/.exec(await dev.said(/till cannot start: .*/)) ?? []
  await dev.said(/p2p call scale\/go --profile dev\n/)
  const typed = ['sh', '-c', 'echo 4711 | "$0" "$@"']
  const set = await p2p((remedy ?? '').split(' ').slice(1), { cwd, env, prefix: typed })
  assert.equal(set.code, 0, set.stderr)
  const afterSecret = await dev.said(/[^]*p2p call till\/go --profile dev\n/)
  assert.doesNotMatch(afterSecret, /scale reloaded/, 'only services that use the secret are reloaded')
  const called = await p2p(['call', 'till/go', '--profile', 'dev'], { cwd, env })
  assert.deepEqual(JSON.parse(called.stdout), { unit: 'kg', code: '4711', colour: 'blue' })
  write('shared/unit.ts', "export const unit: string = 'lb'")
  await dev.said(/scale reloaded/)
  assert.match((await p2p(['call', 'scale/go', '--profile', 'dev'], { cwd, env })).stdout, /lb/)
  assert.equal(await dev.stop(), 0)
})

test('the services of a p2p.yaml run and are typed under their keys, whatever their folders and their code are called', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  const run = p2pRunner({ cwd, env })
  const service = (methods: string): string => `import { defineService, method } from 'p2p-core/service'
const seen: unknown[] = []
const define = (options: object, handler: (params: any, call: any) => unknown) => method({ description: '', ...options, handler })
export default defineService({ name: 'copied', description: '', methods: { list: define({ public: true }, () => seen), ${methods} } })`
  await writeFolder(cwd, {
    'p2p.yaml': `name: shop
services:
  orders: { path: services/checkout, env: { MODE: plain }, config: { vat: 19 } }
  stock: { path: services/store }
  gateway: { path: services/store }`,
    'services/checkout/manifest.json': '{ "name": "copied" }',
    'services/checkout/main.ts':
      service(`place: define({ public: true }, async (_, { service: { proxy, events, config } }) => {
      await proxy.stock.reserve({ by: 'key' })
      await proxy['shop-stock'].reserve({ by: 'name' })
      await proxy.stock.later.reserve({ by: 'task' })
      await proxy.gateway.reserve({ by: 'reserved key' })
      await events.publish('placed', { by: 'event' })
      return { ...config, mode: process.env.MODE }
    })`),
    'services/store/main.ts':
      service(`reserve: define({ callers: ['orders'], on: 'placed' }, ({ by }) => seen.push(by)),
      steal: define({ public: true }, (_, { service }) => service.proxy.gateway.reserve({}))`),
  })
  const dev = startDev(t, ['--port', String(await freePort())], env, cwd)
  await dev.said(/p2p call shop-gateway\/steal --profile dev\n/)
  await dev.said(/shop is ready/)
  const call = async (method: string) => JSON.parse(await run('call', method, '--profile', 'dev'))
  const seenBy = (name: string, count: number): Promise<string[]> =>
    eventually(
      () => call(`${name}/list`),
      (seen) => seen.length >= count,
    )

  assert.deepEqual(await call('orders/place'), { vat: 19, mode: 'plain' })
  assert.deepEqual((await seenBy('stock', 4)).sort(), ['event', 'key', 'name', 'task'])
  assert.deepEqual((await seenBy('shop-gateway', 2)).sort(), ['event', 'reserved key'])
  await assert.rejects(call('stock/steal'), /ACCESS_DENIED|may not call/)

  const types = await p2pRunner({ cwd: join(cwd, 'services/checkout'), env })('types', 'stock', '--profile', 'dev')
  assert.match(types, /readonly stock: OnNodes<ShopStock>\n {2}readonly "shop-stock": OnNodes<ShopStock>/)
  assert.match(types, /reserve\(/)

  appendFileSync(join(cwd, 'services/checkout/main.ts'), '\n')
  await dev.said(/orders reloaded/)
  await call('shop-orders/place')
  assert.equal(await dev.stop(), 0)

  // A subfolder runs its own services, and those that they call.
  const args = ['services/store', '--port', String(await freePort()), '--inspect', String(await freePort())]
  const part = startDev(t, args, env, cwd)
  await part.said(/Not started, because nothing in this directory needs them: orders\n/)
  const [debugged = ''] = /[\d.]+:\d+/.exec(await part.said(/Debugger for shop-stock: .*\n/)) ?? []
  await part.said(/shop is ready/)
  assert.equal((await fetch(`http://${debugged}/json/version`)).status, 200)
  assert.deepEqual(await call('stock/list'), [])
  await assert.rejects(call('shop-orders/place'))
  assert.equal(await part.stop(), 0)
})

test('pages reload when the service reloads', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  assert.equal((await p2p(['init', 'page', '--web'], { cwd, env })).code, 0)
  const dev = startDev(t, ['page', '--port', String(await freePort())], env, cwd)
  const [url = ''] = /http:\S+/.exec(await dev.said(/Preview page at http:\S+\n/)) ?? []
  const look = async (): Promise<string> => (await fetch(url, { headers: { accept: 'text/html' } })).text()
  const [, script = ''] = /<script src="([^"]+)"><\/script>$/.exec(await look()) ?? []
  assert.equal((await fetch(new URL(script, url))).headers.get('content-type'), 'text/javascript')
  assert.deepEqual(await (await fetch(`${url}greet?name=Ada`)).json(), { greeting: 'Hello Ada' })

  const open = (await fetch(`${url}.p2p/reload`)).body?.getReader()
  const file = join(cwd, 'page/public/index.html')
  writeFileSync(file, readFileSync(file, 'utf8').replace('Greet me', 'Say hello'))
  assert.equal(new TextDecoder().decode((await open?.read())?.value), 'data: reload\n\n')
  assert.match(await look(), /Say hello/)
  assert.equal(await dev.stop(), 0)
})

test('rejects a folder without a service', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const { code, stderr } = await p2p(['dev'], { cwd })
  assert.equal(code, 2)
  assert.match(stderr, /Create one with p2p init/)
  assert.ok(!existsSync(join(cwd, '.p2p')))
})

test('folders without p2p.yaml keep their data, permissions and open methods, until a reset or a file replaces them', async (t) => {
  const cwd = temporaryDirectory(t, 'p2p-develop-')
  const env = { XDG_CONFIG_HOME: join(cwd, 'xdg') }
  const run = p2pRunner({ cwd, env })
  await writeFolder(cwd, {
    'all/first/manifest.json': '{ "name": "visits", "permissions": { "childProcess": true } }',
    'all/first/main.ts': `import { execFileSync } from 'node:child_process'
import { appendFileSync, readFileSync } from 'node:fs'
import { defineService, method } from 'p2p-core/service'
export default defineService({ name: 'visits', description: '', fetch: () => new Response('page'), methods: {
  add: method({ description: '', public: true, handler(_, { service }) {
    appendFileSync(service.dataDirectory + '/count', execFileSync('/bin/echo', ['-n', 'x']))
    return readFileSync(service.dataDirectory + '/count').length
  } }) } })`,
    'all/words/main.py': `from layers.service import BaseService, service_method
class Run(BaseService):
    @service_method(description="")
    async def shout(self, text: str): return text.upper()`,
  })
  const start = async (...flags: string[]) => {
    const dev = startDev(t, ['all', '--port', String(await freePort()), ...flags], env, cwd)
    await dev.said(/ is ready/)
    return dev
  }
  const call = async (...args: string[]) => JSON.parse(await run('call', ...args, '--profile', 'dev'))

  // What 3.20 has left.
  await writeFolder(cwd, { 'all/.p2p/node/services/first/data/count': 'xxxx' })
  mkdirSync(join(cwd, 'all/.p2p/services'))
  symlinkSync(join(cwd, 'all/first'), join(cwd, 'all/.p2p/services/first'))

  const sitePort = await freePort()
  const first = await start('--site-port', String(sitePort))
  await first.said(/Preview visits at/)
  assert.equal(await (await fetch(`http://localhost:${sitePort}/`)).text(), 'page')
  assert.equal(await call('words/shout', 'text=a'), 'A')
  assert.equal(await call('visits/add'), 5)
  await first.stop()

  const second = await start()
  assert.equal(await call('visits/add'), 6)
  await second.stop()

  const reset = await start('--reset')
  assert.equal(await call('visits/add'), 1)
  await reset.stop()

  await writeFolder(cwd, { 'all/p2p.yaml': 'name: shop\nservices:\n  words: { path: words }' })
  const project = await start()
  assert.equal(await call('shop-words/shout', 'text=a'), 'A')
  await assert.rejects(call('visits/add'))
  assert.equal(await project.stop(), 0)
})
