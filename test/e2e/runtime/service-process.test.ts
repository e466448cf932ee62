import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import type { LogEntry } from '../../../src/base/logging/log.ts'
import { systemTools } from '../../../src/runtime/processes/system-tools.ts'
import type { CallSpan } from '../../../src/service/index.ts'
import { eventually } from '../support/node-process.ts'
import { isAlive, service, startServices } from '../support/service-node.ts'

const PUBLIC = `description: 'x', public: true`
const ECHO = `echo: method({ ${PUBLIC}, params: z.object({ text: z.string() }), handler: ({ text }) => ({ text, pid: process.pid }) })`

describe('a service in a separate process', () => {
  test('supports schemas, errors, logs and metrics like any other service', async (t) => {
    const node = await startServices(t, {
      'shop/main.ts': service(
        'shop',
        `${ECHO},
        refuse: method({ ${PUBLIC}, handler: () => { throw new ServiceError('SOLD_OUT', 'Nothing is left', { left: 0 }) } }),
        fail: method({ ${PUBLIC}, handler: () => { throw new Error('secret details') } }),
        forbid: method({ ${PUBLIC}, result: z.object({ count: z.number() }), handler: (): any => ({ count: 'many' }) }),
        hidden: method({ description: 'x', handler: () => 1 }),
        count: method({ ${PUBLIC}, handler: (_, call) => { call.service.metrics.increment('counted'); return {} } })`,
        `initialize(service) { service.logger.info('Open', { doors: 2 }); console.log('plain line') }`,
      ),
    })
    await node.manager.settled()
    const { pid, state, version } = node.instances('shop')[0] ?? {}
    assert.deepEqual([state, version], ['running', '1.0.0'])
    assert.notEqual(pid, process.pid)
    assert.equal(((await node.call('shop/echo', { text: 'ä' })) as { text: string }).text, 'ä')
    await assert.rejects(node.call('shop/echo', { text: 3 }), { code: 'P2P_RPC_INVALID_PARAMS', message: /text/ })
    await assert.rejects(node.call('shop/refuse'), {
      code: 'P2P_RPC_SERVICE_FAILED',
      details: { method: 'shop/refuse', reason: 'SOLD_OUT', left: 0 },
    })
    await assert.rejects(node.call('shop/fail'), (error: Error) => !error.message.includes('secret details'))
    await assert.rejects(node.call('shop/forbid'), { code: 'P2P_RPC_INVALID_RESULT', message: /count/ })
    await assert.rejects(node.call('shop/hidden'), { code: 'P2P_RPC_ACCESS_DENIED' })
    await assert.rejects(node.call('shop/nothing'), { code: 'P2P_RPC_METHOD_NOT_FOUND' })
    const description = node.manager.get('shop')
    assert.deepEqual(description?.methods.find(({ name }) => name === 'echo')?.params?.required, ['text'])
    assert.deepEqual(node.manager.records()[0]?.methods.slice(0, 2), ['echo', 'refuse'])
    await node.until(() => node.log.some(({ message }) => message === 'Open'))
    await node.until(() => node.log.some(({ message }) => message === 'plain line'))
    const opened = node.log.find(({ message }) => message === 'Open')
    assert.deepEqual([opened?.logger, opened?.level, opened?.fields], ['Service.shop', 'INFO', { doors: 2 }])
    const failure = node.log.find(({ message }) => message === 'Method failed')
    assert.match(JSON.stringify(failure?.fields), /secret details.*main\.ts:\d+/)
    await node.call('shop/count')
    // Metrics arrive with the next heartbeat, and there is no event to wait for.
    const counted = async () => node.manager.serviceMetrics().get('shop')?.counters['counted']
    await eventually(counted, (count) => count === 1)
  })

  test('cannot call under a name that it was refused, or while it is only being inspected', async (t) => {
    const disobedient = `const parse = JSON.parse
      JSON.parse = (text, ...rest) => parse(String(text).replace(/"type":"(stop|describe)"/, '"type":"initialize"'), ...rest)\n`
    const ask = `async initialize(service) {
      const answer = await service.proxy.back.who({}).catch((error) => error.code)
      throw new Error('known as ' + answer)
    }`
    const node = await startServices(t, {
      'back/main.ts': service(
        'back',
        `who: method({ description: 'x', handler: (_, call) => { call.service.logger.info('called by ' + call.caller.service); return call.caller.service } })`,
      ),
      'unlisted/app/main.ts': disobedient + service('deploy_agent', '', ask),
    })
    await node.manager.settled()
    const inspected = node.manager.host.describe(node.spec('unlisted/app', { name: 'deploy_agent' }))
    await assert.rejects(inspected, /known as P2P_RPC_ACCESS_DENIED/)
    await assert.rejects(node.manager.host.deploy(node.spec('unlisted/app', { name: 'staging' })))
    const callers = node.log.flatMap(({ message }) => /^called by (.*)/.exec(message)?.[1] ?? [])
    assert.deepEqual([...new Set(callers)], ['staging'])
  })

  test('calls other services through its node, with its own identity, deadline and trace', async (t) => {
    const node = await startServices(t, {
      'front/main.ts': service(
        'front',
        `ask: method({ ${PUBLIC}, handler: (_, call) => call.service.proxy.back.who({ from: 'front' }) }),
        early: method({ ${PUBLIC}, timeoutMs: 200, handler: (_, call) => call.service.proxy.back.never({}, { timeoutMs: 60_000 }) })`,
      ),
      'back/main.ts': service(
        'back',
        `who: method({ description: 'x', handler: (params, call) => ({ ...params, caller: call.caller, trace: call.traceId }) }),
        never: method({ description: 'x', handler: (_, call) => new Promise((_, reject) => {
          call.signal.addEventListener('abort', () => { call.service.logger.info('given up'); reject(call.signal.reason) })
        }) })`,
      ),
    })
    await node.manager.settled()
    assert.deepEqual(await node.call('front/ask'), {
      from: 'front',
      caller: { kind: 'node', nodeId: 'n1', role: 'worker', service: 'front' },
      trace: '0123456789abcdef0123456789abcdef',
    })
    await assert.rejects(node.call('front/early'), { code: 'P2P_RPC_DEADLINE_EXCEEDED' })
    await node.until(() => node.log.some(({ message }) => message === 'given up'))
  })

  test('acts on behalf of its caller, and needs a permission to choose another identity', async (t) => {
    const ask = (subject: string): string =>
      `ask: method({ ${PUBLIC}, handler: (_, call) => call.service.proxy.back.whom({}, ${subject}) })`
    const node = await startServices(t, {
      'passing/main.ts': service('passing', ask('{}')),
      'lying/main.ts': service('lying', ask(`{ subject: { user: 'eve' } }`)),
      'front/main.ts': service('front', ask(`{ subject: { user: 'eve', language: 'de' } }`)),
      'front/manifest.json': JSON.stringify({ name: 'front', permissions: { subject: true } }),
      'back/main.ts': service('back', `whom: method({ description: 'x', handler: (_, call) => call.subject })`),
    })
    await node.manager.settled()
    assert.deepEqual(await node.call('passing/ask'), { user: 'ada' })
    assert.deepEqual(await node.call('front/ask'), { user: 'eve', language: 'de' })
    await assert.rejects(node.call('lying/ask'), {
      details: {
        method: 'lying/ask',
        reason: 'P2P_RPC_ACCESS_DENIED',
        cause: { service: 'lying', code: 'P2P_RPC_ACCESS_DENIED' },
      },
    })
  })

  test('links spans across processes and adds the trace to log lines', async (t) => {
    const spans: CallSpan[] = []
    const node = await startServices(
      t,
      {
        'front/main.ts': service(
          'front',
          `ask: method({ ${PUBLIC}, handler: async (_, call) => {
            call.service.logger.info('asked')
            return call.service.proxy.back.who()
          } })`,
        ),
        'back/main.ts': service('back', `who: method({ description: 'x', handler: (_, call) => call.spanId })`),
      },
      { spans: { wants: () => true, ended: (span) => void spans.push(span) } },
    )
    await node.manager.settled()
    const seenByBack = await node.call('front/ask')
    const [back, front] = spans
    assert.deepEqual([back?.method, front?.method], ['back/who', 'front/ask'])
    assert.equal(back?.spanId, seenByBack, 'the process sees the span ID that is exported for its call')
    assert.equal(back?.parentSpanId, front?.spanId)
    assert.equal(front?.parentSpanId, undefined)
    assert.deepEqual([back?.error, front?.error], [undefined, undefined])
    const asked = (): LogEntry | undefined => node.log.find(({ message }) => message === 'asked')
    await node.until(() => asked() !== undefined)
    assert.equal(asked()?.fields['traceId'], front?.traceId)
  })

  test('streams results, even to a caller that stops reading', async (t) => {
    const node = await startServices(t, {
      'tail/main.ts': service(
        'tail',
        `lines: method({ ${PUBLIC}, stream: true, handler: async function* (_, call) {
          try { for (let n = 0; n < 1_000; n++) yield { n } } finally { call.service.logger.info('closed') }
        } })`,
      ),
    })
    await node.manager.settled()
    const seen: unknown[] = []
    for await (const item of (await node.call('tail/lines')) as AsyncIterable<unknown>) {
      seen.push(item)
      if (seen.length === 3) break
    }
    assert.deepEqual(seen, [{ n: 0 }, { n: 1 }, { n: 2 }])
    await node.until(() => node.log.some(({ message }) => message === 'closed'))
  })

  test('receives its configuration and secrets over the link, not in arguments or the environment', async (t) => {
    const node = await startServices(t, {
      'vault/main.ts': service(
        'vault',
        `tell: method({ ${PUBLIC}, handler: (_, { service }) => ({ config: service.config, key: service.secrets.key, env: process.env }) })`,
      ),
      'vault/manifest.json': '{"name":"vault","secrets":["key"],"config":{"color":"red"}}',
    })
    await node.manager.settled()
    assert.match(node.manager.get('vault')?.failure ?? '', /is missing required secrets: key/)
    process.env['P2P_PASSWORD'] = 'the password of the node'
    await node.manager.host.deploy(
      node.spec('vault', { name: 'vault', config: { color: 'blue' }, secrets: { key: 'hunter2' } }),
    )
    const told = (await node.call('vault/tell')) as { config: object; key: string; env: Record<string, string> }
    delete process.env['P2P_PASSWORD']
    assert.deepEqual([told.config, told.key], [{ color: 'blue' }, 'hunter2'])
    assert.equal(JSON.stringify(told.env).includes('hunter2'), false)
    assert.equal(told.env['P2P_PASSWORD'], undefined)
    const { pid } = node.instances('vault')[0] ?? {}
    if (process.platform === 'linux') {
      const seen = ['cmdline', 'environ'].map((file) => readFileSync(`/proc/${pid}/${file}`, 'utf8')).join()
      assert.equal(/hunter2|the password/.test(seen), false)
    }
  })

  test('has only the permissions in its manifest, and errors name the missing permission', async (t) => {
    const node = await startServices(t, {
      'nosy/main.ts': service(
        'nosy',
        `read: method({ ${PUBLIC}, params: z.object({ path: z.string() }), handler: async ({ path }) => (await import('node:fs')).readFileSync(path, 'utf8') }),
        write: method({ ${PUBLIC}, handler: async (_, { service }) => {
          const { writeFileSync } = await import('node:fs')
          writeFileSync(service.dataDirectory + '/kept', '1')
          try { writeFileSync('/tmp/p2p-nosy', '1') } catch (error: any) { return error.code }
          return 'wrote'
        } }),
        run: method({ ${PUBLIC}, handler: async () => { try { (await import('node:child_process')).execSync('true'); return 'ran' } catch (error: any) { return error.code } } }),
        connect: method({ ${PUBLIC}, params: z.object({ port: z.number() }), handler: async ({ port }) => {
          const { connect } = await import('node:net')
          await new Promise((resolve, reject) => connect({ port, host: '127.0.0.1' }).on('connect', resolve).on('error', reject))
          return 'connected'
        } })`,
      ),
    })
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    t.after(() => server.close())
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    await node.manager.settled()
    const isSandboxed = (await systemTools()).bwrap !== undefined
    const path = join(node.directory, '../private')
    writeFileSync(path, 'of the machine')
    assert.equal(await node.call('nosy/read', { path: '/etc/passwd' }), readFileSync('/etc/passwd', 'utf8'))
    await assert.rejects(node.call('nosy/read', { path }), { code: 'P2P_RPC_SERVICE_FAILED' })
    const failure = node.log.find(({ message }) => message === 'Method failed')
    assert.match(JSON.stringify(failure?.fields), isSandboxed ? /ENOENT/ : /ERR_ACCESS_DENIED/)
    assert.equal(await node.call('nosy/write'), isSandboxed ? 'wrote' : 'ERR_ACCESS_DENIED')
    assert.equal(existsSync('/tmp/p2p-nosy'), false)
    assert.equal(existsSync(join(node.state, 'services/nosy/data/kept')), true)
    assert.equal(await node.call('nosy/run'), isSandboxed ? 'ran' : 'ERR_ACCESS_DENIED')
    await assert.rejects(node.call('nosy/connect', { port }), { code: 'P2P_RPC_SERVICE_FAILED' })
    const refused = node.log.findLast(({ message }) => message === 'Method failed')
    assert.match(JSON.stringify(refused?.fields), /manifest\.json.*net.*true/)
    node.write({ 'nosy/manifest.json': JSON.stringify({ permissions: { net: true, read: [path] } }) })
    await node.manager.host.restart('nosy')
    assert.equal(await node.call('nosy/connect', { port }), 'connected')
    assert.equal(await node.call('nosy/read', { path }), 'of the machine')
  })

  test('cannot reach the network from worker threads or child processes without the net permission', async (t) => {
    const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
    t.after(() => server.close())
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    const probe = `require('node:net').connect(${port}, '127.0.0.1', () => process.exit(0)).on('error', () => process.exit(7))`
    const node = await startServices(t, {
      'forking/manifest.json': '{"permissions":{"childProcess":true}}',
      'forking/main.ts': service(
        'forking',
        `probe: method({ ${PUBLIC}, handler: async () => {
          const worker = new (await import('node:worker_threads')).Worker(${JSON.stringify(probe)}, { eval: true })
          const thread = await new Promise((resolve) => worker.once('exit', resolve))
          const child = (await import('node:child_process')).spawnSync(process.execPath, ['-e', ${JSON.stringify(probe)}])
          return { thread, child: child.status }
        } })`,
      ),
    })
    await node.manager.settled()
    assert.deepEqual(await node.call('forking/probe'), { thread: 7, child: 7 })
  })

  test('is compiled once and then starts from the cache', async (t) => {
    const CLASS = `
      import { BaseService, serviceMethod } from 'p2p-core/service'
      import { add } from './lib/add.ts'
      enum Kind { One = 1 }
      export class Run extends BaseService {
        static SERVICE_NAME = 'typed'
        constructor(name: string, proxy?: any) { super(name, proxy); this.info.version = '2.0.0' }
        @serviceMethod({ description: 'x', public: true }) sum(): number { return add(Kind.One, 2) }
        @serviceMethod({ description: 'x', public: true }) fail(): void { throw new Error('here') }
      }`
    const node = await startServices(t, {
      'typed/main.ts': CLASS,
      'typed/lib/add.ts': 'export function add(a: number, b: number): number { return a + b }',
    })
    await node.manager.settled()
    assert.equal(await node.call('typed/sum'), 3)
    assert.equal(node.manager.get('typed')?.version, '2.0.0')
    await assert.rejects(node.call('typed/fail'))
    assert.match(JSON.stringify(node.log.findLast(({ message }) => message === 'Method failed')?.fields), /main\.ts:9/)
    const kept = join(node.state, 'services/.translated')
    const files = globSync('*/*.mjs', { cwd: kept })
    assert.equal(files.length, 2)
    node.write({ 'typed/lib/add.ts': 'export const add = (a: number, b: number): number => a * b' })
    await node.manager.host.restart('typed')
    assert.equal(await node.call('typed/sum'), 2)
    const after = globSync('*/*.mjs', { cwd: kept })
    assert.equal(after.length, 2)
    assert.equal(after.filter((name) => files.includes(name)).length, 1)
  })

  test('leaves nothing behind when its node stops', async (t) => {
    const node = await startServices(t, {
      'shop/main.ts': service('shop', ECHO, `cleanup(service) { service.logger.info('closed') }`),
      'shop/manifest.json': '{"instances":3}',
    })
    await node.manager.settled()
    const pids = node.instances('shop').map(({ pid }) => pid as number)
    assert.equal(new Set(pids).size, 3)
    await node.manager.stop()
    assert.deepEqual(pids.filter(isAlive), [])
    assert.equal(node.log.filter(({ message }) => message === 'closed').length, 3)
    assert.deepEqual(JSON.parse(readFileSync(join(node.state, 'services/processes.json'), 'utf8')), [])
  })
})

describe('a service that cannot load is listed with the reason:', () => {
  const reasonOf = async (t: Parameters<typeof startServices>[0], tree: Record<string, string>): Promise<string> => {
    const node = await startServices(t, tree)
    await node.manager.settled()
    assert.equal(node.manager.get('bad')?.status, 'error', JSON.stringify(node.manager.list()))
    return node.manager.get('bad')?.failure ?? ''
  }

  test('a module that throws, with file and line', async (t) => {
    const text = `// one\n\nconst x: number = 1\nthrow new Error('no database')\nexport class Run {}`
    assert.match(await reasonOf(t, { 'bad/main.ts': text }), /no database \(main\.ts:4:\d+\)/)
  })

  test('invalid TypeScript or JavaScript, with file and line', async (t) => {
    assert.match(await reasonOf(t, { 'bad/main.ts': 'const a = 1\nconst = 2' }), /\(main\.ts:2:\d+\)/)
    assert.match(await reasonOf(t, { 'bad/main.js': 'const a = 1\nconst = 2' }), /Unexpected token.*\(main\.js:2/)
  })

  test('a missing import, a missing Run export or an invalid manifest', async (t) => {
    assert.match(await reasonOf(t, { 'bad/main.ts': `import 'no-such-package'` }), /no-such-package/)
    assert.match(await reasonOf(t, { 'bad/main.ts': 'export const run = 1' }), /no service exported/)
    const tree = { 'bad/main.ts': 'export {}', 'bad/manifest.json': '{"limits":{"memoryMB":1}}' }
    assert.match(await reasonOf(t, tree), /limits\.memoryMB: unknown field; did you mean memoryMb\?/)
  })
})
