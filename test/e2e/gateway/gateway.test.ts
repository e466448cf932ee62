import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, type IncomingMessage, request } from 'node:http'
import { request as requestSecurely } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

/** A web server that reports its version and the request it received, and echoes WebSocket messages. */
const SERVER = `import { createServer } from 'node:http'
const server = createServer((request, response) => {
  response.end(JSON.stringify({ version: process.env.VERSION, url: request.url, headers: request.headers }))
})
server.on('upgrade', (_request, socket) => {
  socket.write('HTTP/1.1 101 Switching Protocols\\r\\nupgrade: websocket\\r\\nconnection: Upgrade\\r\\n\\r\\n')
  socket.pipe(socket)
})
server.listen(process.env.PORT, process.env.HOST)
process.on('SIGTERM', () => process.exit(0))
`

function writeShop(directory: string, version: string): void {
  mkdirSync(join(directory, 'shop'), { recursive: true })
  writeFileSync(join(directory, 'shop/server.mjs'), SERVER)
  const manifest = {
    name: 'shop',
    version,
    exec: { command: process.execPath, args: ['server.mjs'], env: { VERSION: version } },
    ports: { http: 0 },
    permissions: { net: true },
    web: { port: 'http' },
  }
  writeFileSync(join(directory, 'shop/manifest.json'), JSON.stringify(manifest))
}

test('routes a hostname to a program across updates without a failed request', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const agent = new Agent({ keepAlive: true, maxSockets: 4 })
  t.after(() => agent.destroy())
  const ask = async (host: string, path = '/'): Promise<{ status: number | undefined; body: string }> => {
    const asked = request({ port: httpPort, path, agent, headers: { host, 'x-forwarded-for': '192.0.2.1' } }).end()
    const [answer] = (await once(asked, 'response')) as [IncomingMessage]
    return { status: answer.statusCode, body: await text(answer) }
  }

  await run('login')
  writeShop(cwd, '1.0.0')
  const deploy = ['deploy', './shop', '--grant', 'net', '--healthy-for', '1s']
  assert.match(await run(...deploy, '--host', 'Shop.Example'), /shop\.example routes to shop\n.*p2p gateways add NODE/)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))
  await eventually(
    () => ask('shop.example').catch(() => undefined),
    (answer) => answer?.status === 200,
  )

  const { url, headers } = JSON.parse((await ask('SHOP.example:80', '/a?b=1')).body)
  assert.deepEqual([url, headers['x-forwarded-for'], headers.host], ['/a?b=1', '127.0.0.1', 'SHOP.example:80'])
  assert.equal((await ask('other.example')).status, 404)

  // Over HTTPS, with a certificate from the cluster CA.
  const { ca_certificate: ca } = JSON.parse(readFileSync(join(cwd, 'data/coordinator-1/operator.json'), 'utf8'))
  const names = {
    host: '127.0.0.1',
    port: httpsPort,
    servername: 'shop.example',
    headers: { host: 'shop.example' },
    ca,
  }
  const [secure] = (await once(requestSecurely(names).end(), 'response')) as [IncomingMessage]
  assert.equal(JSON.parse(await text(secure)).headers['x-forwarded-proto'], 'https')

  const upgrade = { host: 'shop.example', connection: 'Upgrade', upgrade: 'websocket' }
  const [, socket] = await once(request({ port: httpPort, headers: upgrade }).end(), 'upgrade')
  socket.write('ping')
  assert.equal(String((await once(socket, 'data'))[0]), 'ping')
  socket.destroy()

  // Keep sending requests while the next version takes over.
  const versions = new Set<string>()
  const updated = new AbortController()
  const asking = Array.from({ length: 4 }, async () => {
    while (!updated.signal.aborted) {
      const { status, body } = await ask('shop.example')
      assert.equal(status, 200, body)
      versions.add(JSON.parse(body).version)
    }
  })
  writeShop(cwd, '1.1.0')
  await run(...deploy)
  await eventually(
    async () => versions.size,
    (count) => count === 2,
  )
  updated.abort()
  await Promise.all(asking)
  assert.equal(JSON.parse((await ask('shop.example')).body).version, '1.1.0')

  await run('hosts', 'set', 'www.shop.example', '--redirect', 'https://shop.example')
  await eventually(
    () => ask('www.shop.example', '/a'),
    ({ status }) => status === 308,
  )
  await run('hosts', 'remove', 'shop.example')
  await eventually(
    () => ask('shop.example'),
    ({ status }) => status === 404,
  )
  await run('gateways', 'remove', 'coordinator-1')
  await eventually(
    () =>
      ask('shop.example').then(
        () => true,
        () => false,
      ),
    (isAnswered) => !isAnswered,
  )
})
