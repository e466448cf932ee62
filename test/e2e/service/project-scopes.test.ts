import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { stringify } from 'yaml'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { PASSWORD } from '../support/two-projects.ts'

function serviceOf(name: string, methods: Record<string, string>, startMs = 0): string {
  const written = Object.entries(methods).map(([key, options]) => `${key}: method({ description: 'x', ${options} }),`)
  return `import { defineService, method, z } from 'p2p-core/service'
export default defineService({
  name: '${name}', version: '1.0.0', description: 'x',
  initialize: () => new Promise((resolve) => setTimeout(resolve, ${startMs})),
  methods: { ${written.join('\n')} },
})`
}

async function startSite(t: TestContext) {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd, includesStderr: true, env: { P2P_USER_PASSWORD: PASSWORD } })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const write = (name: string, sources: Record<string, string>, count: number) => {
    const keys = Object.keys(sources)
    const services = Object.fromEntries(keys.map((key) => [key, { path: key, count, 'healthy-for': '0s' }]))
    const files = Object.fromEntries(keys.map((key) => [`${key}/main.ts`, sources[key] ?? '']))
    return writeFolder(join(cwd, name), {
      ...files,
      'p2p.yaml': stringify({ name, services, environments: { staging: {} } }),
    })
  }
  const call = async (method: string): Promise<string> => {
    const request = { jsonrpc: '2.0', id: 1, method, params: {} }
    const body = await send<{ result?: string; error?: { message: string } }>(admin, 'POST', '/rpc', request)
    return String(body.result ?? body.error?.message)
  }
  return { cwd, run, write, call }
}

/** Each of the two calls in the chain front → middle → back gains a method or a parameter. */
const STEP = fc.record({
  parts: fc.tuple(fc.constantFrom('method', 'parameter'), fc.constantFrom('method', 'parameter')),
  slow: fc.constantFrom('middle', 'back'),
})

test('no call fails while generated changes to both sides of two calls are deployed and rolled back', async (t) => {
  const { run, write, call } = await startSite(t)
  const sources = (parts: readonly string[], slow = '', number = 0) => {
    const callOf = (key: string, part?: string): string =>
      `service.proxy.${key}.${part === 'method' ? `new${number}` : 'work'}(${part === 'parameter' ? `{ new${number}: 1 }` : '{}'})`
    const methodsOf = (part: string | undefined, body: string): Record<string, string> => {
      const handler = `handler: (_, { service }) => ${body}`
      const field = part === 'parameter' ? `new${number}: z.number().optional()` : ''
      const work = `params: z.strictObject({ ${field} }), ${handler}`
      return { work, ...(part === 'method' && { [`new${number}`]: handler }) }
    }
    return {
      front: serviceOf('front', { order: `public: true, handler: (_, { service }) => ${callOf('middle', parts[0])}` }),
      middle: serviceOf('middle', methodsOf(parts[0], callOf('back', parts[1])), slow === 'middle' ? 2_000 : 0),
      back: serviceOf('back', methodsOf(parts[1], "'done'"), slow === 'back' ? 2_000 : 0),
    }
  }
  await write('shop', sources([]), 2)
  await run('deploy', 'shop')

  const results = new Map<string, number>()
  const done = new AbortController()
  const load = (async () => {
    for (; !done.signal.aborted; await sleep(20)) {
      const result = await call('shop-front/order')
      results.set(result, (results.get(result) ?? 0) + 1)
    }
  })()
  try {
    for (const [index, { parts, slow }] of fc.sample(STEP, 2).entries()) {
      t.diagnostic(`${parts.join(' and ')}; ${slow} starts slowly`)
      await write('shop', sources(parts, slow, index), 2)
      assert.match(await run('deploy', 'shop'), /It changes after shop-back/)
      await run('rollback', 'shop', '--yes')
    }
  } finally {
    done.abort()
    await load
  }
  assert.deepEqual([...results.keys()], ['done'], JSON.stringify([...results]))
})

test('a first member confines a project until an admin allows more, and staging reaches production only with a grant', async (t) => {
  const { cwd, run, write, call } = await startSite(t)
  const calling = (target: string): string =>
    `public: true, handler: (_, { service }) => service.proxy['${target}'].read().catch((error) => error.message)`
  await write(
    'shop',
    {
      stock: serviceOf('stock', {
        read: 'public: true, handler: (_, { service }) => service.name',
        check: calling('shop-stock'),
      }),
    },
    1,
  )
  await write('blog', { posts: serviceOf('posts', { check: calling('shop-stock') }) }, 1)
  await run('deploy', 'shop')
  await run('deploy', 'blog')
  await run('deploy', 'blog', '--environment', 'staging')
  const answers = (method: string, pattern: RegExp) =>
    eventually(
      () => call(method),
      (text) => pattern.test(text),
    )

  assert.equal(await call('blog-posts/check'), 'shop-stock')
  assert.match(await call('blog-staging-posts/check'), /may not call shop-stock\/read.*allow blog-staging shop-stock/)

  await run('deploy', 'shop', '--environment', 'staging')
  assert.equal(await call('shop-staging-stock/check'), 'shop-staging-stock')
  await answers('blog-staging-posts/check', /^shop-staging-stock$/)
  await run('projects', 'allow', 'blog-staging', 'shop')
  await answers('blog-staging-posts/check', /^shop-stock$/)

  await eventually(
    () => run('projects', 'allow', 'blog'),
    (text) => text.includes('blog-posts → shop-stock/read'),
  )
  const added = await run('users', 'add', 'bo', '--role', 'operator', '--project', 'blog', '--password')
  assert.match(
    added,
    /These calls will stop:\n +blog-posts → shop-stock\/read\nTo keep them, run: p2p projects allow blog shop-stock/,
  )
  await answers('blog-posts/check', /may not call shop-stock\/read.*p2p projects allow blog shop-stock/)

  assert.match((await p2p(['projects', 'allow', 'blog', 'shob'], { cwd })).stderr, /Did you mean shop\?/)
  assert.match(await run('projects', 'allow', 'blog', 'shop'), /reaches only its own services.*\nIts grants: shop/)
  await answers('blog-posts/check', /^shop-stock$/)

  // Whoever takes the name next has not been granted.
  await run('projects', 'delete', 'shop', '--delete-data', '--yes')
  assert.deepEqual(JSON.parse(await run('projects', 'allow', 'blog', '-o', 'json')).grants, [])
})
