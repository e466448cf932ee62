/* A trace that passes through a node of the previous release. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { previousRelease } from '../../../scripts/previous-release.ts'
import type { Trace } from '../../../src/telemetry/contract/trace-schemas.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { getJson, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2pRunner } from '../support/node-process.ts'
import { CARD_KEY, locationIn, STOCK, visit, writeTracedApp } from '../support/traced-app.ts'

test("a trace crosses an older node, and the older release's log opens intact", async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const start = { command: previousRelease() }
  const cluster = await startCluster(t, home, { workers: { old: {} }, config: { rate_limit_enabled: false }, start })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  const firstLines = async (): Promise<unknown[]> => JSON.parse(await run('logs', '--output', 'json')).slice(-3)
  const before = await eventually(firstLines, (lines) => lines.length === 3)

  await cluster.coordinator.stop()
  await cluster.launch('coordinator-1', {}).ready()
  assert.deepEqual(await firstLines(), before)

  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  await eventually(
    () => run('nodes'),
    (text) => /^old .*alive/m.test(text),
  )
  const port = await freePort()
  await send(admin, 'PUT', '/api/gateways/old', { http_port: port, https_port: await freePort() })
  await send(admin, 'PUT', '/api/secrets/shop%2Fcard-key', { value: CARD_KEY })
  await writeTracedApp(cwd, 'shop', { near: 'coordinator-1', far: 'old' })
  await run('deploy', 'shop')

  const { body } = await visit(port, 'shop.localhost', '/?item=bug')
  const trace = await eventually(
    () => getJson<Trace>(admin, `/api/traces/${/[\da-f]{32}/.exec(body)?.[0]}`),
    ({ steps, cause = -1 }) => steps.length === 5 && steps[cause]?.error?.stack !== undefined,
  )
  assert.deepEqual(trace.steps.map(({ depth, name }) => `${depth} ${name}`).sort(), [
    '0 GET /',
    '1 shop-orders/place',
    '2 orders.placed',
    '2 shop-stock/reserve',
    '2 shop-stock/reserve',
  ])
  const cause = trace.steps[trace.cause ?? -1]
  assert.deepEqual([cause?.node_id, cause?.error?.location], ['old', locationIn(STOCK, 'main.ts', 'new TypeError')])
  assert.deepEqual(trace.notes, [])

  // The request has also queued a task, which is no step of the trace until it runs.
  await eventually(
    () => run('tasks', '--output', 'json'),
    (text) => text.includes('takes its tasks once it has been upgraded'),
  )
})
