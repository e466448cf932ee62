import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, request } from 'node:http'
import { connect } from 'node:http2'
import type { AddressInfo, Socket } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { startTestGateway } from '../support/gateway.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const SHOP = { name: 'shop.example', path: '/', by: 'test', atMs: 0 }
const WEBSOCKET = { connection: 'Upgrade', upgrade: 'websocket' }

test('client rules cover HTTP/2 and WebSockets, ignore forged addresses, and need a current gateway', async (t) => {
  const server = createServer((_request, response) => response.end()).listen(0, '127.0.0.1')
  server.on('upgrade', (_request, socket) => {
    socket
      .on('error', () => {})
      .on('end', () => socket.end())
      .resume()
    socket.write('HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\r\n')
  })
  await once(server, 'listening')
  t.after(() => void server.close())
  const edge = await startTestGateway(t, { shop: (server.address() as AddressInfo).port })
  const { door, gateway } = edge
  const statusOf = async (path = '/', headers = {}) => (await edge.ask(SHOP.name, path, { headers })).status
  await edge.lead(SHOP.name, 'shop', { rateLimit: '40/h' })
  const handshake = request({ port: gateway.httpPort, headers: { host: SHOP.name, ...WEBSOCKET } }).end()
  const [, socket] = (await once(handshake, 'upgrade')) as [IncomingMessage, Socket]
  const closed = once(socket.resume(), 'close')

  const session = connect(`https://localhost:${gateway.httpsPort}`, {
    servername: SHOP.name,
    rejectUnauthorized: false,
  })
  const streams = Array.from({ length: 50 }, () => session.request({ ':authority': SHOP.name }).resume())
  const responses = await Promise.all(streams.map((stream) => once(stream, 'response')))
  session.close()
  assert.deepEqual(new Set(responses.map(([headers]) => headers[':status'])), new Set([200, 429]))
  assert.equal(await statusOf('/', { 'x-forwarded-for': '192.0.2.1' }), 429)
  assert.equal(await statusOf('/', WEBSOCKET), 429)

  const dominant = await eventually(() => door.dominantClient(SHOP.name), Boolean)
  assert.ok(dominant?.shared)
  await door.setHost({ ...SHOP, addDeny: [dominant.client] })
  await closed
  assert.equal(await statusOf('/', { 'x-forwarded-for': '192.0.2.1' }), 403)
  assert.equal(await statusOf('/', WEBSOCKET), 403)
  assert.equal(await statusOf('/.well-known/acme-challenge/token'), 200)
  assert.equal(await statusOf('/.well-known/p2p/ready'), 200)
})

test("deploys and rollbacks change the file's client rules, and keep those of an incident", async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const httpPort = await freePort()
  const config = home.config('c1', { port: await freePort(), bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const set = (...flags: string[]) => run('hosts', 'set', SHOP.name, ...flags)
  const statusOf = async (client: string): Promise<number | undefined> => {
    const headers = { host: SHOP.name, 'x-forwarded-for': `198.51.100.1, ${client}`, 'user-agent': 'Crawler/1.0' }
    const sent = request({ host: '127.0.0.1', port: httpPort, agent: false, headers }).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    return response.resume().statusCode
  }
  const untilStatus = (client: string, expected: number) =>
    eventually(
      () => statusOf(client),
      (status) => status === expected,
    )
  const deploy = (keys: object): Promise<string> => {
    const web = { path: 'site', hosts: SHOP.name, 'healthy-for': '1s', ...keys }
    writeFileSync(join(cwd, 'p2p.yaml'), JSON.stringify({ name: 'shop', services: { web } }))
    return run('deploy', '--yes')
  }
  mkdirSync(join(cwd, 'site'))
  writeFileSync(join(cwd, 'site/index.html'), '<h1>Shop</h1>')
  await run('login')
  const ports = ['--http-port', String(httpPort), '--https-port', String(await freePort())]
  await run('gateways', 'add', 'c1', ...ports, '--trust-proxy', '127.0.0.1')

  await deploy({ 'rate-limit': '1/h', deny: ['192.0.2.1', '127.0.0.0/8'] })
  await untilStatus('192.0.2.1', 403)
  assert.deepEqual([await statusOf('192.0.2.9'), await statusOf('192.0.2.9')], [200, 429])
  assert.match(await run('export', 'shop'), /rate-limit: 1\/h/)
  const refused = await p2p(['hosts', 'set', SHOP.name, '--undeny', '192.0.2.1'], { cwd })
  assert.match(refused.stderr, /The project's file denies 192.0.2.1/)

  await set('--deny', '192.0.2.2')
  assert.match(
    await set('--deny', '2001:db8::/48', '--rate-limit', '100/s'),
    /Denied addresses: 192.0.2.2 2001:db8::\/48; 192.0.2.1/,
  )
  await untilStatus('192.0.2.9', 200)

  await deploy({})
  await untilStatus('192.0.2.1', 200)
  assert.equal(await statusOf('192.0.2.2'), 403)

  assert.match(await run('rollback', 'shop', '--yes'), /keeps the rate limit of 100\/s that was set by hand/)
  await untilStatus('192.0.2.1', 403)
  assert.equal(await statusOf('2001:db8:0:7::1'), 403)

  assert.match(await set('--no-deny', '--no-rate-limit'), /each client: 1\/h \(from the project's file\)/)
  await untilStatus('192.0.2.2', 200)
  await eventually(
    () => run('logs', '--host', SHOP.name),
    (lines) => /429.*rate limit of 1\/h.*Crawler\/1.0/.test(lines),
  )
})
