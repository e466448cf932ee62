import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { eventually, freePort, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

/** Listens on two ports, and reports which process and port got which request. */
const SERVER = `import { createServer } from 'node:http'
for (const [name, port] of [['http', process.env.PORT], ['console', process.argv[2]]]) {
  const seen = ({ url, headers }) => JSON.stringify({ started: performance.timeOrigin, name, url, cookie: headers.cookie, prefix: headers['x-forwarded-prefix'] })
  const server = createServer((request, response) => {
    if (request.url === '/events') return response.writeHead(200, { 'content-type': 'text/event-stream' }).write(':\\n\\n')
    response.writeHead(200, { 'x-seen': seen(request), server: 'shop', 'x-frame-options': 'SAMEORIGIN', 'set-cookie': 'cart=1' }).end()
  })
  server.on('upgrade', (request, socket) => {
    socket.on('error', () => {}).on('end', () => socket.end()).resume()
    socket.write('HTTP/1.1 101 Switching Protocols\\r\\nupgrade: websocket\\r\\nconnection: Upgrade\\r\\nx-seen: ' + seen(request) + '\\r\\n\\r\\n')
  })
  server.listen(port, process.env.HOST)
}
process.on('SIGTERM', () => process.exit(0))
`
const MANIFEST = {
  name: 'shop',
  version: '1.0.0',
  exec: { command: process.execPath, args: ['server.mjs', '{port:console}'] },
  ports: { http: 0, console: 0 },
  health: { kind: 'tcp', port: 'console' },
  permissions: { net: true },
  web: { port: 'http' },
}
const WEBSOCKET = { connection: 'Upgrade', upgrade: 'websocket' }

test('host options set on the command line apply to two instances on one node', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const httpPort = await freePort()
  const httpsPort = await freePort()
  const config = home.config('coordinator-1', { port, bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const ask = async (path: string, headers: Record<string, string> = {}) => {
    const asked = request({ port: httpPort, path, agent: false, headers: { host: 'shop.example', ...headers } }).end()
    const [answer, socket] = (await Promise.race([once(asked, 'response'), once(asked, 'upgrade')])) as [
      IncomingMessage,
      { destroy(): void }?,
    ]
    if (socket) socket.destroy()
    else await text(answer)
    const pin = answer.headers['set-cookie']?.find((line) => line.startsWith('p2p_sticky_'))?.split(';')[0]
    return {
      status: answer.statusCode,
      headers: answer.headers,
      pin,
      seen: JSON.parse(String(answer.headers['x-seen'] ?? '{}')),
    }
  }
  const from = (address: string) => ({ 'x-forwarded-for': address })

  await run('login')
  mkdirSync(join(cwd, 'shop'))
  writeFileSync(join(cwd, 'shop/server.mjs'), SERVER)
  writeFileSync(join(cwd, 'shop/manifest.json'), JSON.stringify(MANIFEST))
  await run('deploy', './shop', '--grant', 'net', '--healthy-for', '1s', '--count', '2', '--host', 'shop.example')
  await run(
    'gateways',
    'add',
    'coordinator-1',
    '--http-port',
    String(httpPort),
    '--trust-proxy',
    '127.0.0.1',
    '--https-port',
    String(httpsPort),
  )
  assert.match(
    await run('gateways', 'add', 'coordinator-1'),
    new RegExp(`${httpPort} and ${httpsPort} .*127\\.0\\.0\\.1`),
  )

  await t.test('--port and --strip-prefix', async () => {
    const set = ['hosts', 'set', 'shop.example/console', '--service', 'shop', '--strip-prefix', '--port']
    const refused = await p2p([...set, 'consol'], { cwd })
    assert.match(refused.stderr, /no port named "consol": its ports are http, console.*--port console/s)
    assert.match(await run(...set, 'console'), /curl -H 'Host: shop\.example' http:\S+\/console\n/)
    const { seen } = await eventually(
      () => ask('/console/a?b'),
      (answer) => answer.seen.name === 'console',
    )
    assert.deepEqual([seen.url, seen.prefix], ['/a?b', '/console'])
    const page = await ask('/console?a=/b', { accept: 'text/html,*/*' })
    assert.deepEqual([page.status, page.headers.location], [307, '/console/?a=/b'])
    assert.equal((await ask('/console/', { accept: 'text/html,*/*' })).seen.url, '/')
    assert.equal((await ask('/console', { accept: 'application/json' })).seen.url, '/')
    const socket = await ask('/console?c', WEBSOCKET)
    assert.deepEqual([socket.status, socket.seen.name, socket.seen.url], [101, 'console', '/?c'])
    assert.equal((await ask('/')).seen.name, 'http')
  })

  await t.test('--header and --allow', async () => {
    const headers = ['--header', 'X-Frame-Options: DENY', '--header', 'Server:']
    const said = await run(
      'hosts',
      'set',
      'shop.example',
      ...headers,
      '--allow',
      '192.0.2.0/24',
      '--allow',
      '2001:db8::/32',
    )
    assert.match(said, /The allow list of shop\.example also covers shop\.example\/console/)
    const refused = await eventually(
      () => ask('/'),
      ({ status }) => status === 403,
    )
    assert.equal(refused.headers['x-frame-options'], 'DENY')
    assert.equal((await ask('/console', { ...WEBSOCKET, ...from('192.0.2.1, 198.51.100.1') })).status, 403)
    for (const address of ['192.0.2.1', '2001:db8::1']) {
      const answer = await ask('/', from(address))
      assert.deepEqual(
        [answer.status, answer.headers['x-frame-options'], answer.headers.server],
        [200, 'DENY', undefined],
      )
    }
    assert.match(
      await run('hosts'),
      /allow: 192\.0\.2\.0\/24 2001:db8::\/32.*\n.*port: console, strip prefix, allow from shop\.example/,
    )
  })

  await t.test('--sticky', async () => {
    await run(
      'hosts',
      'set',
      'shop.example',
      '--sticky',
      '--no-allow',
      '--no-header',
      '--max-body',
      'any',
      '--timeout',
      'default',
    )
    const first = await eventually(
      () => ask('/'),
      ({ status }) => status === 200,
    )
    assert.deepEqual([first.headers.server, first.headers['set-cookie']?.[0]], ['shop', 'cart=1'])
    const clients = await Promise.all(Array.from({ length: 40 }, (_, at) => ask('/', from(`192.0.2.${at}`))))
    assert.equal(new Set(clients.map(({ seen }) => seen.started)).size, 2)
    await Promise.all(
      clients.map(async ({ seen: { started }, pin = '' }, at) => {
        assert.equal(
          (await ask('/', from(`192.0.2.${at}`))).seen.started,
          started,
          'sticky by address when there is no cookie',
        )
        const moved = await ask('/', { ...from('198.51.100.1'), cookie: `a=1; ${pin}` })
        assert.deepEqual([moved.seen.started, moved.seen.cookie, moved.pin], [started, 'a=1', undefined])
        assert.equal((await ask('/', { ...WEBSOCKET, cookie: pin })).seen.started, started)
      }),
    )

    await run('scale', 'shop', '1')
    const pins = [...new Set(clients.map(({ pin }) => pin as string))]
    const after = await eventually(
      () => Promise.all(pins.map((cookie) => ask('/', { cookie }))),
      (answers) => new Set(answers.map(({ seen }) => seen.started)).size === 1,
    )
    assert.deepEqual(
      after.map(({ status }) => status),
      [200, 200],
    )
    assert.equal(
      after.filter(({ pin }) => pin !== undefined).length,
      1,
      'the client whose instance is gone is pinned again',
    )
  })

  await t.test('open streams do not make requests fail during a stop-first update', async () => {
    const before = (await ask('/')).seen.started
    const open = (path: string, headers = {}) =>
      request({ port: httpPort, path, agent: false, headers: { host: 'shop.example', ...headers } })
        .on('error', () => {})
        .end()
    const [events] = await once(open('/events'), 'response')
    const [, socket] = await once(open('/console', WEBSOCKET), 'upgrade')
    for (const stream of [events, socket]) stream.on('error', () => {}).resume()
    const manifest = { ...MANIFEST, version: '1.0.1', update: { order: 'stop-first' } }
    writeFileSync(join(cwd, 'shop/manifest.json'), JSON.stringify(manifest))
    const deployed = run('deploy', './shop', '--healthy-for', '1s')
    const answer = await eventually(
      () => ask('/'),
      ({ seen }) => seen.started !== before,
    )
    await deployed
    assert.equal(answer.status, 200)
  })
})

test('the key "sticky" follows deploys and rollbacks, and leaves what p2p hosts has set', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const config = home.config('c1', { port: await freePort(), bind_address: '127.0.0.1', coordinator_mode: true })
  await startNode(t, config, { cwd }).ready()
  const run = p2pRunner({ cwd, includesStderr: true })
  const write = (keys: string): void =>
    writeFileSync(
      join(cwd, 'p2p.yaml'),
      `{ name: shop, services: { web: { path: site, healthy-for: 0s, hosts: [a.example, b.example], ${keys} } } }`,
    )
  const stickyAfter = async (...words: string[]): Promise<string> => {
    await run(...words)
    return (await run('hosts')).match(/\b\w(?=\.example.*sticky)/g)?.join('') ?? ''
  }
  await run('login')
  mkdirSync(join(cwd, 'site'))
  writeFileSync(join(cwd, 'site/index.html'), 'shop')
  write('')
  await run('deploy')
  await run('hosts', 'set', 'b.example', '--sticky')
  write('sticky: true')
  assert.match((await p2p(['plan'], { cwd })).stdout, /Host a\.example +\S+ +\S+, sticky sessions/)
  assert.equal(await stickyAfter('deploy'), 'ab')
  assert.match(await run('export', 'shop'), /sticky: true/)
  write('')
  assert.equal(await stickyAfter('deploy'), 'b')
  assert.equal(await stickyAfter('rollback', 'shop'), 'ab')
  assert.equal(await stickyAfter('rollback', 'shop', '1'), 'b')
  write('sticky: false')
  assert.equal(await stickyAfter('deploy'), '')
})
