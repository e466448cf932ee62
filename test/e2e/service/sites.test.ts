import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2pRunner, startNode } from '../support/node-process.ts'

/** Serves requests and echoes WebSocket messages without the `net` permission. */
const CODE = `import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'shop', description: 'Sells books',
  methods: { price: method({ description: 'Tells the price', public: true, handler: () => 7 }) },
  async fetch(request, { clientAddress, service }) {
    const { pathname } = new URL(request.url)
    if (pathname === '/slow') await new Promise((resolve) => setTimeout(resolve, 500))
    if (pathname === '/price') return Response.json({ price: await service.proxy.shop.price(), for: clientAddress })
    if (request.method === 'POST') return new Response(request.body)
    return new Response('VERSION')
  },
  serve(server) {
    server.on('upgrade', (_request, socket) => {
      socket.write('HTTP/1.1 101 Switching Protocols\\r\\nupgrade: websocket\\r\\nconnection: Upgrade\\r\\n\\r\\n')
      socket.pipe(socket)
    })
  },
})
`

test('serves a static folder and a TypeScript service without a port to browsers', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const write = (path: string, content: string): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), content)
  }
  const ask = async (
    host: string,
    path = '/',
    body?: string,
  ): Promise<{ status: number | undefined; body: string }> => {
    const method = body === undefined ? 'GET' : 'POST'
    const asked = request({ port: httpPort, path, method, agent: false, headers: { host } }).end(body)
    const [answer] = (await once(asked, 'response')) as [IncomingMessage]
    return { status: answer.statusCode, body: await text(answer) }
  }

  await run('login')
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(httpPort), '--https-port', String(httpsPort))

  // There is no manifest, and main.js is a browser script.
  write('docs.example/dist/index.html', '<script src="main.js"></script>the docs')
  write('docs.example/dist/main.js', 'document.title = "Docs"')
  write('docs.example/dist/.well-known/security.txt', 'Contact: mailto:security@docs.example')
  const deployed = await run('deploy', 'docs.example/dist', '--host', 'docs.example', '--healthy-for', '1s')
  assert.match(deployed, /Packed docs-example: 3 files/)
  await eventually(
    () => ask('docs.example'),
    ({ status }) => status === 200,
  )
  assert.match((await ask('docs.example', '/main.js')).body, /document\.title/)
  assert.match((await ask('docs.example', '/.well-known/security.txt')).body, /Contact/)
  assert.equal((await ask('docs.example', '/p2p-bundle.json')).status, 404)

  for (const kind of ['process', 'thread', 'inline']) {
    write('shop/main.ts', CODE.replace('VERSION', kind))
    write('shop/manifest.json', JSON.stringify({ name: 'shop', version: '1.0.0', kind }))
    await run('deploy', 'shop', '--host', 'shop.example', '--healthy-for', '1s')
    await eventually(
      () => ask('shop.example'),
      ({ body }) => body === kind,
    )
    assert.deepEqual(JSON.parse((await ask('shop.example', '/price')).body), { price: 7, for: '127.0.0.1' })
    assert.equal((await ask('shop.example', '/', 'x'.repeat(3_000_000))).body.length, 3_000_000)
    const headers = { host: 'shop.example', connection: 'Upgrade', upgrade: 'websocket' }
    const [, socket] = await once(request({ port: httpPort, headers }).end(), 'upgrade')
    socket.write('ping')
    assert.equal(String((await once(socket, 'data'))[0]), 'ping')
    socket.destroy()
  }

  // A request in flight during an update still gets its response.
  const slow = ask('shop.example', '/slow')
  write('shop/main.ts', CODE.replace('VERSION', 'the next one'))
  const [answer] = await Promise.all([slow, run('deploy', 'shop', '--healthy-for', '1s')])
  assert.equal(answer.status, 200)
})
