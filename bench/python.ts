/*
 * Compares a Python method on a real, sandboxed node with the same function in FastAPI, on uvicorn with uvloop and httptools. Both validate
 * their input and output, in one Python process. The method is called by another service, and by a user over HTTPS. It has the default role,
 * so each of the user's calls is in the audit log. A copy of it is open to viewers, and is therefore not audited.
 *   node --conditions=source bench/python.ts [--rounds 5] [--seconds 2] [--in-flight 32]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { connect as connectTls } from 'node:tls'
import { parseArgs } from 'node:util'
import { PYTHON_TOOLS, SANDBOX } from '../scripts/parts.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { send } from '../test/e2e/support/deployments.ts'
import { callMethod, signIn } from '../test/e2e/support/node-api.ts'
import { eventually, freePort, makeHome } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    'in-flight': { type: 'string', default: '32' },
  },
})
const SECONDS = Number(flags.seconds)
const IN_FLIGHT = Number(flags['in-flight'])
const FOR_VIEWERS = 'over HTTPS, open to viewers'
const DEFAULT_ROLE = 'over HTTPS, with the default role'
const PARAMS = { order: { id: 12_345, customer: 'Ada Lovelace', items: ['lamp', 'chair', 'desk'], price: 129.5 } }

const ORDER = `from dataclasses import dataclass

@dataclass
class Order:
    id: int
    customer: str
    items: list[str]
    price: float
`
const SERVICE = `from layers.service import BaseService, service_method
${ORDER}
class Run(BaseService):
    @service_method()
    async def echo(self, order: Order) -> Order:
        return order

    @service_method(required_role="viewer")
    async def view(self, order: Order) -> Order:
        return order
`
const FASTAPI = `from fastapi import Body, FastAPI
${ORDER}
app = FastAPI()

@app.post("/echo")
async def echo(order: Order = Body(embed=True)) -> Order:
    return order
`
const DRIVER = `import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'driver', version: '1.0.0', description: '',
  methods: {
    run: method({ description: '', public: true, timeoutMs: 600_000, async handler({ params, inFlight, seconds }, { service }) {
      const beginMs = performance.now()
      let count = 0
      await Promise.all(Array.from({ length: inFlight }, async () => {
        for (; performance.now() < beginMs + seconds * 1000; count++) await service.proxy.orders.echo(params)
      }))
      return count / (performance.now() - beginMs) * 1000
    } }),
  },
})`

/** Sends requests over bare sockets, so that the client takes little of the machine. @returns responses a second */
async function hammer(open: () => Socket, path: string, body: object, headers = ''): Promise<number> {
  const text = JSON.stringify(body)
  const request = `POST ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n${headers}content-length: ${text.length}\r\n\r\n${text}`
  const beginMs = performance.now()
  let count = 0

  const client = async (): Promise<void> => {
    const socket = open().setNoDelay().setEncoding('latin1')
    let response = ''
    socket.on('data', (chunk: string) => {
      response += chunk
      if (!response.endsWith('}')) return
      assert.ok(response.startsWith('HTTP/1.1 200') && response.includes('Lovelace'), response)
      response = ''
      count++
      if (performance.now() < beginMs + SECONDS * 1_000) socket.write(request)
      else socket.destroy()
    })
    socket.write(request)
    await once(socket, 'close')
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, client))
  return (count / (performance.now() - beginMs)) * 1_000
}

await withCleanup(async (t) => {
  const home = makeHome(t)
  await writeFolder(home.directory, {
    'dist/services/orders/main.py': SERVICE,
    'dist/services/driver/main.ts': DRIVER,
    'peer.py': FASTAPI,
  })
  const start = { env: { PATH: `${SANDBOX}:/usr/bin:/bin` } }
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false }, start })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }

  const port = await freePort()
  const args = ['-m', 'uvicorn', 'peer:app', '--port', String(port), '--no-access-log']
  const uvicorn = spawn('/usr/bin/python3', args, { cwd: join(home.directory), env: { PYTHONPATH: PYTHON_TOOLS } })
  t.after(() => uvicorn.kill())
  let output = ''
  uvicorn.stderr.on('data', (chunk) => (output += chunk))
  await eventually(
    async () => output,
    (text) => text.includes('Uvicorn running'),
  )

  const driven = { params: PARAMS, inFlight: IN_FLIGHT, seconds: SECONDS }
  const openTls = () => connectTls({ host: '127.0.0.1', port: cluster.port, ca: api.caCertificate })
  const asUser = (method: string): Promise<number> =>
    hammer(
      openTls,
      '/rpc',
      { jsonrpc: '2.0', id: 1, method, params: PARAMS },
      `authorization: Bearer ${api.accessToken}\r\n`,
    )
  const ways = {
    FastAPI: () => hammer(() => connect(port, '127.0.0.1'), '/echo', PARAMS),
    'from a service': async () =>
      Number(await callMethod(api, { method: 'driver/run', params: driven, timeoutMs: 60_000 })),
    [FOR_VIEWERS]: () => asUser('orders/view'),
    [DEFAULT_ROLE]: () => asUser('orders/echo'),
  }

  const rates = new Map(Object.keys(ways).map((name) => [name, [] as number[]]))
  const startsMs: number[] = []
  // The first two rounds warm up the JavaScript engine.
  for (let round = -2; round < Number(flags.rounds); round++) {
    for (const [name, measure] of Object.entries(ways)) {
      const rate = await measure()
      if (round >= 0) rates.get(name)?.push(rate)
    }
  }
  for (let round = 0; round < Number(flags.rounds); round++) {
    const beginMs = performance.now()
    await send(api, 'POST', '/services/orders/restart')
    await callMethod(api, { method: 'orders/echo', params: PARAMS })
    startsMs.push(performance.now() - beginMs)
  }

  const ratio = (name: string, baseline: string): string =>
    spread(rates.get(name)?.map((rate, round) => rate / (rates.get(baseline)?.[round] ?? NaN)) ?? [], 2)
  for (const [name, values] of rates)
    console.log(`${name}: ${spread(values, 0)} calls a second, ratio ${ratio(name, 'FastAPI')}`)
  console.log(`The default role against the viewers' method: ${ratio(DEFAULT_ROLE, FOR_VIEWERS)}`)
  console.log(`From a restart to the first response: ${spread(startsMs, 0)} ms`)
  console.log(`Load average: ${loadavg()[0]?.toFixed(1)}`)
})
