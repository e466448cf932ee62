import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, test } from 'node:test'
import { defineService, method, type ServiceDescription } from '../../../src/service/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { call, startNode, type TestNode, turn } from '../service/support/node.ts'

/** Files by path below the services directory. */
type Tree = Record<string, string>

const CLASS = `
import { BaseService, serviceMethod, ServiceError, z } from 'p2p-core/service'

interface Greeting { result: string }

export class Run extends BaseService {
  static SERVICE_NAME = 'my_service'
  #greeted = 0

  constructor(serviceName: string, proxyClient?: any) {
    super(serviceName, proxyClient)
    this.info.version = '1.0.0'
    this.logger.info('constructed')
  }

  async initialize() {
    this.logger.info('Service initialized')
    this.metrics.gauge('started', 1)
  }

  @serviceMethod({ description: 'Example method', public: true, params: z.object({ param: z.string() }) })
  async my_method({ param }: { param: string }): Promise<Greeting> {
    this.#greeted++
    return { result: \`Hello \${param}\` }
  }

  @serviceMethod({ description: 'Counts', public: true })
  count() { return this.#greeted }

  @serviceMethod({ description: 'Fails for its caller', public: true })
  refuse() { throw new ServiceError('NOT_TODAY', 'Come back tomorrow', { day: 1 }) }

  @serviceMethod({ description: 'Calls what is not there', public: true })
  relay() { return this.proxy.nobody.home() }

  secret() { return 'never called from outside' }
}
`
const DEFINED = `
import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'defined', version: '2.0.0', description: 'By a definition',
  methods: { echo: method({ description: 'Echoes', public: true, handler: (params) => params }) },
})
`

async function withServices(
  tree: Tree,
  use: (node: TestNode, directory: string) => Promise<void>,
  clock?: ManualClock,
): Promise<void> {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-services-')))
  const directory = join(root, 'services')
  mkdirSync(directory)
  for (const [path, text] of Object.entries(tree)) {
    mkdirSync(join(directory, path, '..'), { recursive: true })
    writeFileSync(join(directory, path), text)
  }
  const node = await startNode({ servicesDirectory: directory, ...(clock && { clock }) })
  try {
    await use(node, directory)
  } finally {
    await node.manager.stop()
    rmSync(root, { recursive: true })
  }
}

async function failureOf(tree: Tree, name: string): Promise<string> {
  let found: ServiceDescription | undefined
  await withServices({ ...tree, 'zz_good/main.js': DEFINED }, async (node) => {
    await node.manager.settled()
    found = node.manager.get(name)
    assert.equal(found?.status, 'error', JSON.stringify(node.manager.list()))
    assert.equal(node.manager.records().find((record) => record.name === name)?.health, 'failing')
    assert.deepEqual(await call(node, 'defined/echo', { alive: true }), { alive: true })
    await assert.rejects(call(node, `${name.split('@')[0]}/anything`))
  })
  return found?.failure as string
}

describe('a service class in main.ts', () => {
  test('runs with decorators, its own proxy, logger and metrics', () =>
    withServices({ 'my_service/main.ts': CLASS }, async (node) => {
      await node.manager.settled()
      assert.deepEqual(await call(node, 'my_service/my_method', { param: 'Ada' }), { result: 'Hello Ada' })
      assert.equal(await call(node, 'my_service/count'), 1)
      const description = node.manager.get('my_service')
      assert.equal(description?.status, 'running')
      assert.equal(description.version, '1.0.0')
      assert.deepEqual(
        description.methods.map(({ name }) => name),
        ['my_method', 'count', 'refuse', 'relay', 'ping', 'get_service_info'],
      )
      assert.deepEqual(node.manager.serviceMetrics().get('my_service')?.gauges, { started: 1 })
      assert.deepEqual(description.methods[0]?.params?.required, ['param'])
    }))

  test('exposes only marked methods', () =>
    withServices({ 'my_service/main.ts': CLASS }, async (node) => {
      await node.manager.settled()
      for (const name of ['secret', 'initialize', 'cleanup', 'constructor', 'reportHealth', 'proxy']) {
        await assert.rejects(call(node, `my_service/${name}`), { code: 'P2P_RPC_METHOD_NOT_FOUND' })
      }
    }))

  test('reports its own failures to callers, and wraps failures of nested calls', () =>
    withServices({ 'my_service/main.ts': CLASS }, async (node) => {
      await node.manager.settled()
      await assert.rejects(call(node, 'my_service/refuse'), {
        code: 'P2P_RPC_SERVICE_FAILED',
        details: { method: 'my_service/refuse', reason: 'NOT_TODAY', day: 1 },
      })
      await assert.rejects(call(node, 'my_service/relay'), {
        code: 'P2P_RPC_SERVICE_FAILED',
        details: {
          method: 'my_service/relay',
          reason: 'P2P_RPC_METHOD_NOT_FOUND',
          cause: { code: 'P2P_RPC_METHOD_NOT_FOUND', method: 'nobody/home' },
        },
      })
    }))

  test("passes the root cause's reason and details through every service", () => {
    const service = (name: string, body: string): string => `
      import { defineService, method, ServiceError } from 'p2p-core/service'
      export default defineService({ name: '${name}', version: '1.0.0', description: '', methods: {
        pay: method({ description: '', public: true, async handler(_, { service }) { ${body} } }) } })`
    const refuse = `throw new ServiceError('LIMIT_REACHED', 'Not today', { limit: 500, reason: 'a fact', cause: {} })`
    const files = {
      'bank/main.ts': service('bank', refuse),
      'till/main.ts': service('till', 'return service.proxy.bank.pay()'),
      'front/main.ts': service('front', 'return service.proxy.till.pay()'),
    }
    return withServices(files, async (node) => {
      await node.manager.settled()
      const cause = {
        method: 'bank/pay',
        reason: 'LIMIT_REACHED',
        limit: 500,
        cause: {},
        code: 'P2P_RPC_SERVICE_FAILED',
      }
      for (const name of ['till', 'front']) {
        await assert.rejects(call(node, `${name}/pay`), {
          code: 'P2P_RPC_SERVICE_FAILED',
          details: { method: `${name}/pay`, reason: 'P2P_RPC_SERVICE_FAILED', cause },
        })
      }
    })
  })

  test('may import its own files, and inherit marked methods', () =>
    withServices(
      {
        'parts/main.ts': `import { Base } from './lib/base.ts'\nexport class Run extends Base { override hidden(): number { return 2 } }`,
        'parts/lib/base.ts': `import { BaseService, serviceMethod } from 'p2p-core/service'
          export class Base extends BaseService {
            @serviceMethod({ description: 'x', public: true }) inherited(): number { return 1 }
            @serviceMethod({ description: 'x', public: true }) hidden(): number { return 1 }
          }`,
      },
      async (node) => {
        await node.manager.settled()
        assert.equal(await call(node, 'parts/inherited'), 1)
        await assert.rejects(call(node, 'parts/hidden'), { code: 'P2P_RPC_METHOD_NOT_FOUND' })
      },
    ))

  test('may be reached through a symbolic link', () =>
    withServices({ '../elsewhere/linked/main.ts': CLASS }, async (_node, directory) => {
      symlinkSync(join(directory, '../elsewhere/linked'), join(directory, 'linked'), 'junction')
      const node = await startNode({ nodeId: 'n2', servicesDirectory: directory })
      await node.manager.settled()
      assert.deepEqual(await call(node, 'my_service/my_method', ['Bob']), { result: 'Hello Bob' })
      await node.manager.stop()
    }))
})

describe('a service in main.js', () => {
  test('runs with or without decorators', () =>
    withServices(
      {
        'defined/main.js': DEFINED,
        'marked/main.js': `import { BaseService, serviceMethod } from 'p2p-core/service'
export class Run extends BaseService {
  @serviceMethod({ description: 'x', public: true })
  one() { return 1 }
}`,
      },
      async (node) => {
        await node.manager.settled()
        assert.deepEqual(await call(node, 'defined/echo', { a: 1 }), { a: 1 })
        assert.equal(await call(node, 'marked/one'), 1)
      },
    ))

  test('is recognised if it bundles its own copy of the SDK', async () => {
    const { build } = await import('esbuild')
    const bundle = await build({
      stdin: { contents: CLASS, loader: 'ts', resolveDir: import.meta.dirname },
      bundle: true,
      write: false,
      format: 'esm',
      platform: 'node',
      target: 'node24',
      conditions: ['source'],
      alias: { 'p2p-core/service': join(import.meta.dirname, '../../../src/service/sdk/index.ts') },
      tsconfigRaw: '{}',
    })
    await withServices({ 'bundled/main.js': (bundle.outputFiles[0] as { text: string }).text }, async (node) => {
      await node.manager.settled()
      assert.deepEqual(await call(node, 'my_service/my_method', { param: 'Ada' }), { result: 'Hello Ada' })
      await assert.rejects(call(node, 'my_service/refuse'), {
        details: { method: 'my_service/refuse', reason: 'NOT_TODAY', day: 1 },
      })
    })
  })
})

describe('a broken service is listed with its reason and does not affect others:', () => {
  test('a module that throws, with file and line', async () => {
    const text = `// one\n\nconst x: number = 1\nthrow new Error('no database')\nexport class Run {}`
    assert.match(await failureOf({ 'bad/main.ts': text }, 'bad'), /no database \(main\.ts:4:\d+\)/)
  })

  test('a module that throws in a file it imports', async () => {
    const tree = { 'bad/main.js': `import './db.js'`, 'bad/db.js': `\nthrow new Error('no database')` }
    assert.match(await failureOf(tree, 'bad'), /no database \(db\.js:2:\d+\)/)
  })

  test('invalid TypeScript, with file and line', async () => {
    assert.match(await failureOf({ 'bad/main.ts': 'const a = 1\nconst = 2' }, 'bad'), /\(main\.ts:2:\d+\)/)
  })

  test('invalid JavaScript, with file and line', async () => {
    assert.match(await failureOf({ 'bad/main.js': 'const a = 1\nconst = 2' }, 'bad'), /Unexpected token.*\(main\.js:2/)
  })

  test('a missing import', async () => {
    assert.match(await failureOf({ 'bad/main.ts': `import 'no-such-package'` }, 'bad'), /no-such-package/)
  })

  test('no Run', async () => {
    assert.match(
      await failureOf({ 'bad/main.ts': 'export const run = 1' }, 'bad'),
      /no service exported\. Export a class Run/,
    )
  })

  test('a Run that is not a service', async () => {
    assert.match(await failureOf({ 'bad/main.ts': 'export class Run {}' }, 'bad'), /must extend BaseService/)
    assert.match(await failureOf({ 'bad/main.ts': 'export const Run = () => 1' }, 'bad'), /must extend BaseService/)
  })

  test('invalid names', async () => {
    assert.match(
      await failureOf({ 'bad/main.ts': CLASS.replace('my_service', 'my/service') }, 'bad'),
      /invalid service name "my\/service"/,
    )
    assert.match(
      await failureOf({ 'bad/main.js': DEFINED.replace('echo:', '"e cho":') }, 'bad'),
      /"e cho" in service defined/,
    )
    assert.match(
      await failureOf({ '2bad/main.ts': CLASS.replace(/static.*/, '') }, '2bad'),
      /invalid service name "2bad"/,
    )
  })

  test('a duplicate name, regardless of load order', async () => {
    await withServices({ 'aa/main.js': DEFINED, 'zz/main.js': DEFINED }, async (node) => {
      await node.manager.settled()
      const [first, second] = node.manager.list()
      assert.deepEqual([first?.name, first?.status, second?.status], ['defined', 'running', 'error'])
      assert.match(second?.failure ?? '', /is already used/)
      assert.deepEqual(await call(node, 'defined/echo', { alive: true }), { alive: true })
    })
  })

  test('a manifest that is broken, too large, or names another service', async () => {
    const withManifest = (manifest: string): Tree => ({ 'bad/main.ts': CLASS, 'bad/manifest.json': manifest })
    assert.match(await failureOf(withManifest('{'), 'bad'), /manifest\.json:1:1: /)
    assert.match(await failureOf(withManifest('{"name":"a b"}'), 'bad'), /manifest\.json: name: must be/)
    assert.match(await failureOf(withManifest('{"version":3}'), 'bad'), /manifest\.json: version:/)
    assert.match(await failureOf(withManifest(`"${'x'.repeat(70_000)}"`), 'bad'), /70002 bytes; the limit is 65536/)
    assert.match(
      await failureOf(withManifest('{"name":"other"}'), 'bad'),
      /named other in manifest\.json but my_service in its code/,
    )
  })

  test('an initialize that throws, with file and line', async () => {
    const text = CLASS.replace(`this.logger.info('Service initialized')`, `throw new Error('no disk')`)
    assert.match(await failureOf({ 'my_service/main.ts': text }, 'my_service'), /no disk \(main\.ts:17:\d+\)/)
  })

  test('a constructor that throws', async () => {
    const text = CLASS.replace(`this.logger.info('constructed')`, `throw new Error('not even born')`)
    assert.match(await failureOf({ 'my_service/main.ts': text }, 'my_service'), /not even born/)
  })

  test('an initialize and a module that hang', async () => {
    const clock = new ManualClock()
    const begun = globalThis as { initializes?: boolean; loads?: boolean }
    const hangs = CLASS.replace(
      `this.logger.info('Service initialized')`,
      '(globalThis as any).initializes = true; await new Promise(() => {})',
    )
    const tree = {
      'my_service/main.ts': hangs,
      'never/main.js': 'globalThis.loads = true; await new Promise(() => {})',
    }
    await withServices(
      tree,
      async (node) => {
        while (!begun.initializes || !begun.loads) await turn()
        const early = call(node, 'my_service/count', {}, { timeoutMs: 60_000 })
        clock.advance(30_000)
        await assert.rejects(early, { code: 'P2P_RPC_NO_INSTANCE' })
        await node.manager.settled()
        assert.match(node.manager.get('my_service')?.failure ?? '', /initialize did not finish within 30000 ms/)
        assert.match(node.manager.get('never')?.failure ?? '', /loading did not finish within 30000 ms/)
        await assert.rejects(call(node, 'my_service/count'), {
          code: 'P2P_RPC_NO_INSTANCE',
          message: /error: initialize did not/,
        })
      },
      clock,
    )
  })
})

describe('the services of a node', () => {
  test('are found only in folders that have a main file', () =>
    withServices({ plot: 'a key file', 'empty/README.md': '', 'defined/main.js': DEFINED }, async (node) => {
      await node.manager.settled()
      assert.deepEqual(
        node.manager.list().map(({ name }) => name),
        ['defined'],
      )
    }))

  test('may be absent, along with their directory', async () => {
    const node = await startNode({ servicesDirectory: join(tmpdir(), 'p2p-no-such-directory') })
    await node.manager.settled()
    assert.deepEqual(node.manager.list(), [])
    await node.manager.stop()
  })

  test("use the manifest's version, and its description if the code has none", () =>
    withServices(
      {
        'my_service/main.ts': CLASS,
        'my_service/manifest.json': '{"version":"9","description":"Greets","author":"a"}',
      },
      async (node) => {
        await node.manager.settled()
        const found = node.manager.get('my_service')
        assert.deepEqual([found?.version, found?.description], ['9', 'Greets'])
      },
    ))

  test('can be stopped while starting without leaking or hanging', async () => {
    const hangs = CLASS.replace(`this.logger.info('Service initialized')`, 'await new Promise(() => {})')
    await withServices(
      { 'my_service/main.ts': hangs, 'never/main.js': 'await new Promise(() => {})' },
      async (node) => {
        while (node.manager.get('my_service')?.status !== 'initializing') await turn()
        await node.manager.stop()
        assert.equal(node.manager.get('my_service')?.status, 'stopped')
        assert.equal(node.clock.waiting.length, 0)
      },
    )
  })

  test('report their health to the other nodes', async () => {
    let report: ((health: 'healthy' | 'failing', reason?: string) => void) | undefined
    const service = defineService({
      name: 'sick',
      version: '1',
      description: '',
      methods: { internal: method({ description: '', handler: () => 1 }) },
      initialize: (runtime) => {
        report = (health, reason) => runtime.reportHealth(health, reason)
      },
    })
    const node = await startNode({ services: [service] })
    let changes = 0
    const stopListening = node.manager.onChange(() => changes++)
    report?.('failing', 'the disk is full')
    report?.('failing', 'the disk is full')
    assert.equal(changes, 1)
    const { health, healthReason } = node.manager.get('sick') ?? {}
    assert.deepEqual([health, healthReason], ['failing', 'the disk is full'])
    assert.deepEqual(node.manager.records(), [
      { name: 'sick', version: '1', description: '', health: 'failing', methods: ['ping', 'get_service_info'] },
    ])
    report?.('healthy')
    assert.equal(node.manager.get('sick')?.healthReason, undefined)
    stopListening()
    report?.('failing')
    assert.equal(changes, 2)
    await node.manager.stop()
    assert.equal(node.manager.records()[0]?.health, 'stopping')
  })
})
