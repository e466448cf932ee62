/* Follows requests through a gateway, a program and three services on two real nodes. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import type { Flows, KeptTrace, Trace } from '../../../src/telemetry/contract/trace-schemas.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { getJson, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { answer } from '../support/route-walk.ts'
import { CARD_KEY, locationIn, STOCK, visit, writeTracedApp } from '../support/traced-app.ts'

const PASSWORD = 'a long and odd passphrase'

const outline = ({ steps }: Trace): string[] =>
  steps.map(
    ({ depth, kind, name, node_id: node, error }) => `${depth} ${kind} ${name} ${node}${error ? ' failed' : ''}`,
  )

test('a request can be followed', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const port = await freePort()
  await send(admin, 'PUT', '/api/gateways/coordinator-1', { http_port: port, https_port: await freePort() })
  await send(admin, 'PUT', '/api/secrets/shop%2Fcard-key', { value: CARD_KEY })
  await writeTracedApp(cwd, 'shop', { near: 'coordinator-1', far: 'worker-1' })
  await run('deploy', 'shop')

  const order = async (item: string, traceId = randomBytes(16).toString('hex')): Promise<string> => {
    await visit(port, 'shop.localhost', `/orders/4711?item=${item}`, {
      traceparent: `00-${traceId}-${'1'.repeat(16)}-01`,
    })
    return traceId
  }
  const traceOf = (id: string, isComplete: (trace: Trace) => boolean): Promise<Trace> =>
    eventually(() => getJson<Trace>(admin, `/api/traces/${id}`), isComplete)
  const hasSteps = ({ steps }: Trace): boolean => steps.length === 6 && steps[0]?.kind === 'request'
  const kept = async (...flags: string[]): Promise<KeptTrace[]> =>
    JSON.parse(await run('trace', '--output', 'json', ...flags))

  const { body } = await visit(port, 'shop.localhost', '/orders/4711?item=bug&token=of-the-visitor')
  const failedId = /[\da-f]{32}/.exec(body)?.[0] as string
  const failedOutline = [
    '0 request GET /orders/:id coordinator-1 failed',
    '1 call shop-orders/place coordinator-1 failed',
    '2 call shop-stock/reserve worker-1',
    '2 call shop-stock/reserve worker-1 failed',
    '2 event orders.placed worker-1',
    '2 task shop-stock/ship worker-1',
  ]

  await t.test('a failed request leads to the line that threw, with the lines of each step', async () => {
    const trace = await traceOf(
      failedId,
      (found) =>
        hasSteps(found) &&
        !!found.steps[found.cause ?? 0]?.error?.stack &&
        found.steps.flatMap(({ logs }) => logs).length === 6,
    )
    assert.deepEqual(outline(trace).sort(), failedOutline)
    assert.deepEqual([trace.is_kept, trace.notes, trace.logs], [true, [], []])

    const cause = trace.steps[trace.cause ?? -1]
    assert.equal(cause?.error?.location, locationIn(STOCK, 'main.ts', 'new TypeError'))
    assert.deepEqual(
      cause.logs.map(({ message }) => message),
      ['Reserving bug', 'Method failed'],
    )
    assert.doesNotMatch(JSON.stringify(trace), new RegExp(`${CARD_KEY}|of-the-visitor`))
    assert.doesNotMatch(JSON.stringify(trace.steps.map((step) => ({ ...step, logs: [] }))), /card=|4711/)

    const text = await run('trace', failedId)
    t.diagnostic(text)
    assert.match(
      text,
      /^Failed in shop-stock\/reserve at main\.ts:\d+: TypeError: GET https:\/\/bank\.example\/pay\?… refused/m,
    )
    assert.doesNotMatch(await run('logs', '--trace', failedId), /\$span|\$trace|Trace kept/)
  })

  await t.test('a ServiceError has its line too, which its caller does not get', async () => {
    const trace = await traceOf(await order('chair'), hasSteps)
    assert.equal(trace.steps[trace.cause ?? -1]?.error?.location, locationIn(STOCK, 'main.ts', 'new ServiceError'))

    const call = { jsonrpc: '2.0', id: 1, method: 'shop-stock/reserve', params: { item: 'chair' } }
    const refusal = await answer(admin, ['POST', '/rpc', call])
    assert.match(refusal, /SOLD_OUT/)
    assert.doesNotMatch(refusal, /stack|main\.ts/)
  })

  await t.test("a program's exception is found by its time", async () => {
    const { body: header } = await visit(port, 'pages.shop.localhost', '/crash')
    const id = header.split('-')[1] as string
    const { steps } = await traceOf(id, (trace) => trace.steps[0]?.error?.stack !== undefined)
    assert.deepEqual([steps[0]?.error?.location, steps[0]?.error?.is_guess], ['server.js:3', true])
  })

  await t.test('a slow request and a failed event are kept, and a sampled flag keeps nothing', async () => {
    const fine = await order('lamp')
    const unheard = await order('unheard')
    const slow = await order('slow')
    const listed = await eventually(
      () => kept('--project', 'shop'),
      (traces) => traces.some(({ trace_id: id, host }) => id === slow && host !== undefined),
    )
    const reasons = new Map(listed.map(({ trace_id: id, reason }) => [id, reason]))
    assert.deepEqual(
      [fine, unheard, slow].map((id) => reasons.get(id)),
      [undefined, 'failed', 'slow'],
    )
    assert.deepEqual(
      (await kept('--reason', 'slow')).map(({ name }) => name),
      ['GET /orders/:id'],
    )

    assert.equal((await traceOf(fine, hasSteps)).is_kept, false)
    const { steps, cause = -1 } = await traceOf(unheard, (trace) => trace.steps.some(({ error }) => error?.stack))
    assert.equal(steps[cause]?.error?.location, locationIn(STOCK, 'main.ts', 'new RangeError'))
  })

  await t.test("a visitor who sends a trace's ID again adds nothing to it", async () => {
    await order('chair', failedId)
    const trace = await traceOf(
      failedId,
      ({ notes }) => notes.length === 1 && /1 request whose client reused/.test(notes.join()),
    )
    assert.deepEqual(outline(trace).sort(), failedOutline)
  })

  await t.test('the map has the calls and events', async () => {
    const { flows } = await getJson<Flows>(admin, '/api/flows?service=shop-orders')
    assert.deepEqual(
      flows.map(({ from, to, kind, error_ratio: ratio }) => [from, to, kind, ratio > 0 && ratio < 1]),
      [
        ['shop-front', 'shop-orders', 'call', true],
        ['shop-orders', 'shop-stock', 'call', true],
        ['shop-orders', 'shop-stock', 'event', true],
      ],
    )
  })

  await t.test("a member sees only their own project's steps", async () => {
    const memberOf = async (project: string): Promise<NodeApi> => {
      const user = { name: `of-${project}`, password: PASSWORD }
      await send(admin, 'POST', '/api/users', { ...user, role: 'viewer', projects: [project], allow_new: true })
      const token = await send<{ access_token: string }>(admin, 'POST', '/auth/token', user)
      return { ...admin, accessToken: token.access_token }
    }
    const own = await memberOf('shop')
    const other = await memberOf('blog')

    assert.deepEqual(outline(await getJson<Trace>(own, `/api/traces/${failedId}`)).sort(), failedOutline)
    assert.match(await answer(other, ['GET', `/api/traces/${failedId}`]), /^404 .*P2P_SERVICE_TRACE_NOT_FOUND/)
    for (const query of ['', '?service=shop-stock']) {
      assert.deepEqual(await getJson(other, `/api/traces${query}`), { traces: [], has_more: false })
      assert.deepEqual(await getJson(other, `/api/flows${query}`), { flows: [], notes: [] })
    }
  })

  await t.test('a problem names an example', async () => {
    const status = await eventually(
      async () => {
        await Promise.all(Array.from({ length: 10 }, () => order('bug')))
        return (await p2p(['why', 'shop-stock'], { cwd })).stdout
      },
      (text) => /Example\s+p2p trace/.test(text),
    )
    const [, id = ''] = /p2p trace (\w+)/.exec(status) ?? []
    assert.match(await run('trace', id), /Failed in shop-stock\/reserve/)
  })

  await t.test('a kept trace is whole after both nodes have restarted', async () => {
    for (const nodeId of ['worker-1', 'coordinator-1']) await cluster.nodes[nodeId]?.stop()
    await cluster.launch('coordinator-1').ready()

    const trace: Trace = JSON.parse(await run('trace', failedId, '--output', 'json'))
    assert.deepEqual(outline(trace).sort(), failedOutline)
  })
})
