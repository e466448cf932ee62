import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

const SERVER = `import { createServer } from 'node:http'
// In a sandbox, all instances have the same process ID.
const id = crypto.randomUUID()
createServer((request, response) => {
  request.resume()
  setTimeout(() => response.setHeader('x-instance', id).end('shop'), 20)
}).listen(process.env.PORT, process.env.HOST)
process.on('SIGTERM', () => process.exit(0))
`
const MANIFEST = {
  name: 'shop',
  version: '1.0.0',
  exec: { command: process.execPath, args: ['server.mjs'] },
  ports: { http: 0 },
  permissions: { net: true },
  web: { port: 'http' },
}

/** The processes that have responded. */
const instances = new Set<string>()

/** @returns `200`, or a description of the failure */
function ask(port: number, method: string, path = '/'): Promise<string> {
  return new Promise((resolve) => {
    const headers = { host: 'shop.example' }
    const asked = request({ host: '127.0.0.1', port, method, path, agent: false, headers }, (answer) => {
      const instance = answer.headers['x-instance']
      if (instance !== undefined) instances.add(String(instance))
      const { statusCode } = answer
      text(answer).then(
        (page) => resolve(statusCode === 200 ? '200' : `${statusCode}: ${page}`),
        () => resolve('an answer broke off'),
      )
    })
    asked.once('error', ({ message }) => resolve(message))
    asked.end(method === 'POST' ? 'a=1' : undefined)
  })
}

/** Starts two nodes, each with a shop instance and a gateway. */
async function startShops(t: TestContext) {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const first = home.config('node-a', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  const coordinator = `127.0.0.1:${port}`
  const second = home.config('node-b', {
    port: await freePort(),
    bind_address: '127.0.0.1',
    coordinator_addresses: [coordinator],
  })
  const run = p2pRunner({ cwd })
  const nodes = [startNode(t, first, { cwd })]
  await nodes[0]?.ready()
  await run('login')
  const [token = ''] = /P2P1-\S+/.exec(await run('token', 'create')) ?? []
  nodes.push(startNode(t, second, { cwd, env: { P2P_JOIN_TOKEN: token } }))
  await nodes[1]?.ready()

  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/server.mjs'), SERVER)
  writeFileSync(join(cwd, 'shop/manifest.json'), JSON.stringify(MANIFEST))
  await run('deploy', './shop', '--grant', 'net', '--healthy-for', '1s', '--count', '2', '--host', 'shop.example')
  const ports: number[] = []
  for (const node of ['node-a', 'node-b']) {
    const http = await freePort()
    const https = await freePort()
    await run('gateways', 'add', node, '--http-port', String(http), '--https-port', String(https))
    ports.push(http)
  }
  const isBack = (at: number): Promise<string> =>
    eventually(
      () => ask(ports[at] as number, 'GET'),
      (told) => told === '200',
    )
  await Promise.all([isBack(0), isBack(1)])
  return { cwd, first, second, nodes, ports, isBack }
}

test('a rolling restart of two gateway nodes loses no requests', async (t) => {
  instances.clear()
  const { cwd, first, second, nodes, ports, isBack } = await startShops(t)
  // Simulates a load balancer that polls the readiness of the gateways.
  const ready = new Set(ports)
  const answers = new Set<string>()
  const over = new AbortController()
  t.after(() => over.abort())
  const looking = ports.map(async (each) => {
    while (!over.signal.aborted) {
      if ((await ask(each, 'GET', '/.well-known/p2p/ready')) === '200') ready.add(each)
      else ready.delete(each)
      await new Promise((again) => setTimeout(again, 200))
    }
  })
  const clients = Array.from({ length: 4 }, async (_, client) => {
    for (let count = client; !over.signal.aborted; count++) {
      const method = count % 3 === 0 ? 'POST' : 'GET'
      // If no gateway is ready, which would be a bug, try any of them.
      const choice = ready.size > 0 ? [...ready] : ports
      answers.add(await ask(choice[count % choice.length] as number, method))
    }
  })
  const haveAnswered = (count: number): Promise<number> =>
    eventually(
      async () => instances.size,
      (size) => size >= count,
    )
  await haveAnswered(2)
  for (const [at, config] of [second, first].entries()) {
    const index = 1 - at
    assert.equal(await nodes[index]?.stop(), 0)
    nodes[index] = startNode(t, config, { cwd })
    await nodes[index]?.ready()
    await isBack(index)
    await eventually(
      async () => ready.size,
      (size) => size === 2,
    )
    // The other instance may stop only after this one has responded.
    await haveAnswered(3 + at)
  }
  over.abort()
  await Promise.all([...clients, ...looking])
  assert.deepEqual([...answers], ['200'])
})

test('requests to a hung machine fail over to another one, including non-idempotent requests', async (t) => {
  instances.clear()
  const { nodes, ports } = await startShops(t)
  const askAll = (method: string): Promise<string[]> =>
    Promise.all(Array.from({ length: 20 }, () => ask(ports[0] as number, method)))
  await eventually(
    () => askAll('GET'),
    () => instances.size === 2,
  )
  nodes[1]?.kill('SIGSTOP')
  const answers = await Promise.all([askAll('POST'), askAll('GET')])
  assert.deepEqual([...new Set(answers.flat())], ['200'])
})
