import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import type { ApiAlerts, ApiGateway, ApiHost, ApiLogLine, WhyAnswer } from '../../../src/api/types.ts'
import { ask as api, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

/** A web server that fails on request. */
const SERVER = `import { createServer } from 'node:http'
createServer((request, response) => {
  response.statusCode = request.url.startsWith('/fail') ? 500 : 200
  response.end('hello')
}).listen(process.env.PORT, process.env.HOST)
`
const MANIFEST = {
  name: 'shop',
  version: '1.0.0',
  exec: { command: process.execPath, args: ['server.mjs'] },
  ports: { http: 0 },
  permissions: { net: true },
  web: { port: 'http' },
}
const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736'

test('requests to a host are counted, logged and explained', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('edge-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd })
  const json = async <T>(...args: string[]): Promise<T> => JSON.parse(await run(...args, '--output', 'json')) as T
  const ask = (path: string): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const headers = { host: 'localhost', traceparent: `00-${TRACE}-00f067aa0ba902b7-01` }
      const asked = request({ host: '127.0.0.1', port: httpPort, path, headers, agent: false }, (answer) => {
        answer.resume().once('end', () => resolve(answer.statusCode))
      })
      asked.once('error', reject).end()
    })

  await run('login')
  const url = `https://127.0.0.1:${port}`
  const login = await signIn(url, join(cwd, 'data/edge-1/operator.json'))
  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/server.mjs'), SERVER)
  writeFileSync(join(cwd, 'shop/manifest.json'), JSON.stringify(MANIFEST))
  await run('deploy', './shop', '--grant', 'net', '--healthy-for', '1s', '--host', 'localhost')
  assert.match(await run('hosts'), /localhost +shop +no gateway/)

  await run('gateways', 'add', 'edge-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))
  await eventually(
    () => ask('/begin').catch(() => undefined),
    (status) => status === 200,
  )
  for (let count = 0; count < 12; count++) assert.equal(await ask('/fail?token=secret'), 500)

  const lines = await eventually(
    () => json<ApiLogLine[]>('logs', '--host', 'localhost', '--level', 'WARNING'),
    (found) => found.length === 12,
  )
  const [{ message, fields, trace_id: trace, logger_name: logger }] = lines as [ApiLogLine]
  assert.deepEqual([message, logger, trace], ['GET /fail 500', 'Requests', TRACE])
  const { status, host, client, service, node } = fields
  assert.deepEqual(
    { status, host, client, service, node },
    { status: 500, host: 'localhost', client: '127.0.0.1', service: 'shop', node: 'edge-1' },
  )
  assert.deepEqual(await json<ApiLogLine[]>('logs', '--host', 'local'), [])

  // The gateway reports its counts every two seconds.
  const metrics = await eventually(
    async () => text(await api({ url, ...login }, { method: 'GET', path: '/metrics' })),
    (told) => /^p2p_host_requests_total\{host="localhost",status="5xx"\} 12$/m.test(told),
  )
  assert.match(metrics, /^p2p_host_duration_seconds_count\{host="localhost"\} 1\d$/m)
  const [shown] = await eventually(
    () => json<ApiHost[]>('hosts'),
    ([one]) => one?.trouble !== undefined,
  )
  assert.deepEqual([shown?.state, shown?.trouble?.what], ['down', 'requests'])
  assert.match(await run('metrics', '--host', 'localhost'), /Requests .*\n.*Failed/)
  const alerts = await eventually(
    () => json<ApiAlerts>('alerts'),
    ({ alerts: found }) => found.some(({ id }) => id === 'host/localhost'),
  )
  assert.match(JSON.stringify(alerts), /12 of 1\d requests \(\d+ %\) failed in the last 5 minutes/)

  assert.match(
    await run('why', 'LOCALHOST'),
    /^Most requests to localhost are failing\.\n\nCause\n {2}12 of 1\d requests/,
  )
  await run('stop', 'shop')
  const stopped = await eventually(
    () => json<WhyAnswer>('why', 'localhost', '--kind', 'host'),
    ({ cause }) => cause?.what === 'stopped',
  )
  assert.match(stopped.cause?.text ?? '', /shop is not running because it was stopped/)
  assert.match(stopped.remedy ?? '', /p2p start shop/)

  const other = createServer().listen(0)
  t.after(() => other.close())
  await once(other, 'listening')
  const { port: takenPort } = other.address() as AddressInfo
  await p2p(['gateways', 'add', 'edge-1', '--http-port', String(takenPort)], { cwd })
  const [gateway] = await eventually(
    () => json<ApiGateway[]>('gateways'),
    ([one]) => one?.problem !== undefined,
  )
  assert.match(gateway?.problem ?? '', /is in use by/)
  await eventually(
    () => json<ApiHost[]>('hosts'),
    ([one]) => one?.trouble?.what === 'gateway',
  )
})
