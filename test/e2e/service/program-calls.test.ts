/* Programs and containers call services at `{url:NAME}`. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { stringify } from 'yaml'
import { withCleanup } from '../../support/cleanup.ts'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { seenAlive, send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { type Cleanup, eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { PASSWORD } from '../support/two-projects.ts'

const runProgram = promisify(execFile)
const TRACE_ID = '4bf92f3577b34da6a3ce929d0e0e4736'

const STOCK = `import { defineService, method, ServiceError, z } from 'p2p-core/service'
const notes = []
const define = (options) => method({ description: 'x', ...options })
export default defineService({
  name: 'stock', version: '1.0.0', description: 'Keeps the stock',
  methods: {
    echo: define({ public: true, params: z.strictObject({ value: z.json(), count: z.int().optional() }), handler: (params) => params }),
    reserve: define({
      callers: ['web', 'box'],
      params: z.strictObject({ item: z.string() }),
      result: z.object({ by: z.string(), for: z.string(), traceId: z.string() }),
      handler({ item }, { service, caller, traceId }) {
        if (item === 'piano') throw new ServiceError('SOLD_OUT', 'No piano is available', { item })
        if (item === 'bug') throw new Error('a private detail')
        return { by: service.name, for: caller.service, traceId }
      },
    }),
    audit: define({ callers: ['other'], handler: () => 1 }),
    note: define({ params: z.strictObject({ text: z.string() }), handler: ({ text }) => void notes.push(text) }),
    approve: define({ handler: async (_, { task }) => ({ by: await task.waitFor('ap/proval') }) }),
    notes: define({ public: true, handler: () => notes }),
    wait: define({ handler: (_, { signal }) => new Promise((end) => { notes.push('waiting'); signal.onabort = () => end(notes.push('aborted')) }) }),
    count: define({ stream: true, item: z.int(), async *handler() { yield 1; yield 2; throw new ServiceError('EMPTY', 'Nothing is left') } }),
  },
})`

/** Calls the service without a pause, over connections that it keeps, and counts the results. */
const WEB = `const counts = {}
console.log('calling ' + process.env.STOCK)
async function work() {
  for (;;) {
    const options = { method: 'POST', body: '{"item":"lamp"}' }
    const result = await fetch(process.env.STOCK + '/reserve', options).then((response) => response.json().then(({ detail }) => detail ?? response.status), (error) => error.cause?.code)
    counts[result] = (counts[result] ?? 0) + 1
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}
work()
require('http').createServer((_, response) => response.end(JSON.stringify(counts))).listen(0, '127.0.0.1', function () { console.log('port ' + this.address().port) })`

const RELEASE = `fetch(process.env.STOCK + '/note', { method: 'POST', body: '{"text":"released"}' }).then((response) => {
  console.log('called ' + process.env.STOCK)
  process.exitCode = response.ok ? 0 : 1
})`

test('programs call the services of their project', (t) =>
  withCleanup(async (cleanup) => {
    const site = await startSite(cleanup)
    const { run, post, urlOf } = site
    const url = await urlOf('shop-web')

    await t.test('as themselves, in their own environment, on any node, within the trace', async () => {
      const headers = { traceparent: `00-${TRACE_ID}-00f067aa0ba902b7-01` }
      const production = await post(`${url}/reserve`, { item: 'lamp' }, headers)
      const staging = await post(`${await urlOf('shop-staging-web')}/reserve`, { item: 'lamp' }, headers)

      assert.deepEqual(production, [200, { by: 'shop-stock', for: 'shop-web', traceId: TRACE_ID }])
      assert.deepEqual(staging, [200, { by: 'shop-staging-stock', for: 'shop-staging-web', traceId: TRACE_ID }])
      assert.deepEqual(await site.notes(), ['released'])
    })

    await t.test('each failure has its status', async () => {
      const failures: [path: string, body: unknown, status: number, text: RegExp][] = [
        ['/reserve', { item: 'piano' }, 422, /"reason":"SOLD_OUT"/],
        ['/reserve', { item: 'bug' }, 500, /^(?!.*private detail).*"trace_id"/],
        ['/reserve', { item: 7 }, 400, /item/],
        ['/reserve', Buffer.from('item=lamp'), 400, /not valid JSON/],
        ['/reserve', Buffer.from([0x7b, 0xff, 0x7d]), 400, /not UTF-8/],
        ['/reserve', { item: 'x'.repeat(2 ** 21) }, 413, /bucket/],
        ['/reserve?item=lamp', {}, 400, /in the body/],
        ['/reserv', {}, 404, /reserv/],
        ['/', {}, 404, /URL\/METHOD/],
        ['/..%2Fsystem%2Flist_tasks', {}, 404, /URL\/METHOD/],
        ['/audit', {}, 403, /only these services/],
        ['/later/note?delay_ms=soon', {}, 400, /delay_ms/],
        ['/later/note?priority=1', {}, 400, /only have id, key and delay_ms/],
        ['/later/note?id=a&id=b', {}, 400, /id twice/],
        ['/later/note?id=', {}, 400, /id/],
        ['/later/note?key=%ff', {}, 400, /percent-encoding/],
        ['/tasks/unknown/cancel', {}, 404, /P2P_TASK_NOT_FOUND/],
        ['/tasks/unknown/cancel', { force: true }, 400, /Only a signal has a body/],
        ['/tasks/unknown/cancel?force=1', {}, 400, /no query/],
        ['/tasks/unknown/signals/a', Buffer.from('yes'), 400, /not valid JSON/],
        ['/tasks/unknown/retry', {}, 404, /signals\/NAME/],
        ['/tasks/unknown', {}, 405, /Send GET/],
      ]
      for (const [path, body, status, text] of failures) {
        const [actual, problem] = await post(url + path, body)
        assert.equal(actual, status, JSON.stringify(problem))
        assert.match(JSON.stringify(problem), text)
        assert.ok(!JSON.stringify(problem).includes(new URL(url).pathname))
      }

      assert.equal((await fetch(`${url}/reserve`)).headers.get('allow'), 'POST')
      assert.equal((await post(`${url}/wait`, {}, { 'x-p2p-timeout-ms': '50' }))[0], 504)
    })

    await t.test('an address is of no use without its own secret, which no log shows', async () => {
      const { origin, pathname } = new URL(url)
      const staging = new URL(await urlOf('shop-staging-web'))
      for (const base of [origin, origin + staging.pathname, staging.origin + pathname, origin + pathname.slice(0, -1)])
        assert.equal((await post(`${base}/reserve`, { item: 'lamp' }))[0], 403)

      const logs = await eventually(
        () => run('logs', 'shop-web'),
        (text) => text.includes('calling http') && text.includes('called http'),
      )
      assert.ok(!(logs + site.deployed).includes(pathname), logs)
    })

    await t.test('generated values give the same answers as through JSON-RPC', async () => {
      const params = fc.record({
        value: fc.jsonValue({ stringUnit: 'binary' }),
        count: fc.oneof(fc.integer(), fc.double()),
      })
      const statuses = new Set<number>()
      for (const sent of fc.sample(params, 200)) {
        const { result, error } = await site.rpc('shop-stock/echo', sent)
        const [status, body] = await post(`${url}/echo`, sent)

        statuses.add(status)
        assert.deepEqual(status === 200 ? body : body.code, result ?? error?.data.code, JSON.stringify(sent))
      }
      assert.deepEqual(statuses, new Set([200, 400]))
    })

    await t.test("curl and Python's urllib need no settings", async () => {
      const python = `import sys, urllib.request as r; print(r.urlopen(sys.argv[1], '{"value":"ü"}'.encode()).read().decode())`
      const curl = ['--silent', '--noproxy', '*', '--data', '\ufeff{"value":"ü"}', `${url}//echo`]

      assert.equal((await runProgram('curl', curl)).stdout, '{"value":"ü"}')
      assert.equal((await runProgram('python3', ['-c', python, `${url}/echo`])).stdout, '{"value":"ü"}\n')
    })

    await t.test('a caller that leaves cancels its call', async () => {
      const before = (await site.notes()).length
      const leaving = new AbortController()
      const call = fetch(`${url}/wait`, { method: 'POST', signal: leaving.signal })
      await eventually(site.notes, (notes) => notes.length > before && notes.at(-1) === 'waiting')

      leaving.abort()
      await assert.rejects(call)
      await eventually(site.notes, (notes) => notes.at(-1) === 'aborted')
    })

    await t.test('a task is queued once, and only its own project reads, signals and cancels it', async () => {
      const get = async (address: string, headers = {}): Promise<[number, Record<string, unknown>]> => {
        const response = await fetch(address, { headers })
        return [response.status, (await response.json()) as Record<string, unknown>]
      }
      const queued = await post(`${url}/later/approve?id=order+1&key=ada`, {})
      const task = `/tasks/${String(queued[1]['task'])}`

      assert.equal(queued[0], 202)
      for (const id of ['order 1', '"order 1"'])
        assert.deepEqual(await post(`${url}/later/approve?key=ada`, {}, { 'idempotency-key': id }), queued)
      assert.equal((await post(`${url}/later/approve?id=a`, {}, { 'idempotency-key': 'b' }))[0], 400)
      assert.equal((await post(`${url}/later/approve?id=order+1&key=ada`, { other: 1 }))[0], 409)

      await eventually(
        () => get(url + task),
        ([, { state }]) => state === 'sleeping',
      )
      assert.equal((await get(`${url}${task}/result`, { 'x-p2p-timeout-ms': '50' }))[0], 504)

      const staging = await urlOf('shop-staging-web')
      assert.equal((await get(staging + task))[0], 404)
      assert.equal((await post(`${staging}${task}/cancel`, {}))[0], 404)

      assert.deepEqual(await post(`${url}${task}/signals/ap%2Fproval`, 'finance'), [200, null])
      assert.deepEqual(await get(`${url}${task}/result`), [200, { by: 'finance' }])
      assert.deepEqual(await post(`${url}${task}/cancel`, {}), [200, false])
      assert.equal((await post(`${url}${task}/signals/late`, {}))[0], 409)
    })

    await t.test('the generated client compiles, calls, streams and queues tasks', async () => {
      const folder = join(site.cwd, 'client')
      await writeFolder(folder, {
        'package.json': '{"type":"module"}',
        'use.ts': `import { CallError, createStockClient } from './stock.ts'
          const stock = createStockClient('${url}')
          const seen: unknown[] = [(await stock.reserve({ item: 'lamp' })).by.toUpperCase()]
          const note = (error: unknown) => seen.push(error instanceof CallError && [error.status, error.reason ?? error.code])
          await stock.reserve({ item: 'piano' }).catch(note)
          // @ts-expect-error
          await stock.reserve({ item: 7 }).catch(note)
          try { for await (const item of await stock.count()) seen.push(item + 10) } catch (error) { note(error) }
          seen.push(typeof (await stock.later.note({ text: 'queued' }, { delayMs: 10 })).task)
          const { task } = await stock.later.approve({}, { id: 'a&b=ü', key: 'k' })
          const next = await stock.later.approve({}, { key: 'k' })
          seen.push(task === (await stock.later.approve({}, { id: 'a&b=ü', key: 'k' })).task)
          seen.push((await stock.tasks.get(next.task)).state, await stock.tasks.cancel(next.task))
          await stock.tasks.result(next.task).catch(note)
          await stock.tasks.signal(task, 'ap/proval')
          seen.push(await stock.tasks.result(task))
          // @ts-expect-error
          await stock.notes({}, { id: 'a' }).catch((error: Error) => seen.push(error.name))
          console.log(JSON.stringify(seen))`,
      })
      await p2pRunner({ cwd: join(site.cwd, 'shop'), env: site.env })(
        'types',
        'stock',
        '--fetch',
        '--file',
        join(folder, 'stock.ts'),
      )

      const tsc = resolve(import.meta.dirname, '../../../node_modules/typescript/bin/tsc')
      const strict = '--strict --exactOptionalPropertyTypes --noUncheckedIndexedAccess --erasableSyntaxOnly'
      const flags = `${strict} --noEmit --allowImportingTsExtensions --module nodenext --target es2022`
      await runProgram(process.execPath, [tsc, ...flags.split(' '), 'use.ts'], { cwd: folder })

      const { stdout } = await runProgram(process.execPath, ['use.ts'], { cwd: folder })
      const invalid = [400, 'P2P_RPC_INVALID_PARAMS']
      const tasks = ['string', true, 'waiting', true, [422, 'P2P_TASK_FAILED'], { by: true }, 'TypeError']
      assert.deepEqual(JSON.parse(stdout), ['SHOP-STOCK', [422, 'SOLD_OUT'], invalid, 11, 12, [422, 'EMPTY'], ...tasks])
      await eventually(site.notes, (notes) => notes.includes('queued'))
    })

    await t.test('a container calls it too', { skip: NO_ENGINE }, async () => {
      const logs = await eventually(
        () => run('logs', 'shop-box'),
        (text) => text.includes('"for"'),
      )
      assert.match(logs, /"by":"shop-stock","for":"shop-box"/)
    })

    await t.test('no call fails while the service is restarted, or the process of either node', async () => {
      const [, port] = /port (\d+)/.exec(await run('logs', 'shop-web')) ?? []
      const counts = async () => (await fetch(`http://127.0.0.1:${port}`)).json() as Promise<Record<string, number>>
      const callsContinue = async (): Promise<void> => {
        const { 200: before = 0 } = await counts()
        await eventually(counts, ({ 200: now = 0 }) => now > before + 10)
      }

      await run('restart', 'shop-stock')
      await callsContinue()
      for (const nodeId of ['coordinator-1', 'worker-1']) {
        await site.reload(nodeId)
        await callsContinue()
      }

      assert.deepEqual(Object.keys(await counts()), ['200'])
    })

    await t.test('a project with members reaches no other project, whatever address it has', async () => {
      const services = {
        web: { ...PROGRAM, uses: { stock: 'shop-stock:p2p.methods' }, env: { STOCK: 'http://{uses:stock}' } },
      }
      await writeFolder(join(site.cwd, 'blog'), {
        'web/web.js': WEB,
        'p2p.yaml': stringify({ name: 'blog', services }),
      })
      await run('deploy', 'blog')
      const other = await urlOf('blog-web')
      const statusIs = (expected: number) =>
        eventually(
          () => post(`${other}/echo`, { value: 1 }),
          ([status]) => status === expected,
        )

      await statusIs(200)
      assert.equal((await post(`${other}/note`, { text: 'x' }))[0], 404)

      await run('users', 'add', 'ada', '--role', 'operator', '--project', 'blog', '--password')
      await statusIs(403)
      assert.equal((await post(`${other}/later/echo`, { value: 1 }))[0], 403)

      await run('projects', 'allow', 'blog', 'shop-stock')
      await statusIs(200)
    })

    await t.test('a stopped service is unavailable, not unknown', async () => {
      await run('stop', 'shop-staging-stock')
      const staging = await urlOf('shop-staging-web')

      await eventually(
        () => post(`${staging}/echo`, { value: 1 }, { 'x-p2p-timeout-ms': '1000' }),
        ([status]) => status === 503,
      )
    })

    await t.test('a wrong target is refused, with the fix', async () => {
      const deploy = (web: object, other: object = {}) => {
        const services = { web: { ...PROGRAM, ...web }, other: { path: 'web', ...other } }
        writeFileSync(join(site.cwd, 'blog/p2p.yaml'), stringify({ name: 'blog', services }))
        return run('deploy', 'blog')
      }
      const uses = { stock: 'shop-stock:p2p.methods' }

      await assert.rejects(deploy({ env: { A: '{url:other}' } }, PROGRAM), /other is not a database.*uses/s)
      await assert.rejects(deploy({ env: { A: '{url:othr}' } }), /did you mean other/)
      await assert.rejects(deploy({ env: { A: '{url:other.port}' } }), /has no parts/)
      await assert.rejects(deploy({ uses, command: 'node web.js {uses:stock}' }, PROGRAM), /contains a secret/)
      await assert.rejects(deploy({ uses: { web: 'shop-web:p2p.methods' } }, PROGRAM), /shop-web has no methods/)
    })
  }))

const PROGRAM = { path: 'web', command: 'node web.js', 'healthy-for': '0s', label: { zone: 'front' } }

/** The programs run on the coordinator, and the service on the worker. */
async function startSite(cleanup: Cleanup) {
  const engine = NO_ENGINE ? undefined : await startEngine()
  cleanup.after(() => engine?.stop())
  await engine?.load(await busyboxImage(), 'box:1')

  const home = makeHome(cleanup)
  const cwd = home.directory
  const socket = engine && `unix://${engine.socketPath}`
  const cluster = await startCluster(cleanup, home, {
    workers: { 'worker-1': { labels: { zone: 'back' } } },
    config: { rate_limit_enabled: false, labels: { zone: 'front' }, ...(socket && { container_engine: socket }) },
  })

  // Only a node that no other program supervises can reload.
  const readyCount = async (nodeId: string) => cluster.nodes[nodeId]?.output().match(/Ready: /g)?.length ?? 0
  for (const [nodeId, node] of Object.entries(cluster.nodes)) {
    await node.stop()
    cluster.launch(nodeId, { cwd, isAlone: true })
    await eventually(() => readyCount(nodeId), Boolean)
  }

  const env = { P2P_USER_PASSWORD: PASSWORD, XDG_CONFIG_HOME: join(cwd, 'xdg'), ...(socket && { DOCKER_HOST: socket }) }
  const run = p2pRunner({ cwd, includesStderr: true, env })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await seenAlive(admin, 'worker-1')

  const args = ['-c', `wget -qO- --post-data '{"item":"lamp"}' "$STOCK/reserve"; echo; exec sleep 1000`]
  const box = { image: 'box:1', container: { command: 'sh', args }, 'healthy-for': '0s', env: { STOCK: '{url:stock}' } }
  const services = {
    web: { ...PROGRAM, release: 'node release.js', env: { STOCK: '{url:stock}' } },
    stock: { path: 'stock', count: 1, 'healthy-for': '0s', label: { zone: 'back' } },
    ...(engine && { box }),
  }
  const staging = { services: { ...(engine && { box: null }) } }
  await writeFolder(join(cwd, 'shop'), {
    'stock/main.ts': STOCK,
    'web/web.js': WEB,
    'web/release.js': RELEASE,
    'p2p.yaml': stringify({ name: 'shop', services, environments: { staging } }),
  })
  const deployed = await run('deploy', 'shop')
  await run('deploy', 'shop', '--environment', 'staging')

  const rpc = (method: string, params: object) =>
    send<{ result?: unknown; error?: { data: { code: string } } }>(admin, 'POST', '/rpc', {
      jsonrpc: '2.0',
      id: 1,
      method,
      params,
    })

  return {
    cwd,
    env,
    run,
    rpc,
    deployed,
    notes: async () => (await rpc('shop-stock/notes', {})).result as string[],
    urlOf: async (service: string) => /http:\S+/.exec(await run('exec', service, '--', 'printenv', 'STOCK'))?.[0] ?? '',
    post: async (url: string, body: unknown, headers = {}): Promise<[number, Record<string, unknown>]> => {
      const response = await fetch(url, {
        method: 'POST',
        headers,
        body: Buffer.isBuffer(body) ? body : JSON.stringify(body),
      })
      return [response.status, (await response.json()) as Record<string, unknown>]
    },
    async reload(nodeId: string): Promise<void> {
      const before = await readyCount(nodeId)
      await run('service', 'reload', '--config', cluster.files[nodeId] as string)
      await eventually(
        () => readyCount(nodeId),
        (count) => count > before,
      )
    },
  }
}
