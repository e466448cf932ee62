import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { type IncomingMessage, request } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { hashPassword } from '../../../src/gateway/password-hash.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { startTestGateway } from '../support/gateway.ts'
import { eventually } from '../support/node-process.ts'

const basic = (text: string) => ({ authorization: `Basic ${Buffer.from(text).toString('base64')}` })

test('applies host settings: maintenance page, password, maximum body size and response timeout', async (t) => {
  const seen: string[] = []
  const door = await startTestGateway(t, {
    shop(asked, response) {
      seen.push(`${asked.method} ${asked.url}`)
      if (asked.url === '/never') return
      response.setHeader('x-authorization', asked.headers.authorization ?? 'none')
      asked.resume().once('end', () => response.end('shop'))
    },
  })
  await door.lead('shop.example', 'shop')
  await door.lead('open.example', 'shop')
  const taken = { name: 'shop.example', path: '/', service: 'blog', by: 'test', atMs: 0 }
  await assert.rejects(door.door.setHost(taken), {
    code: 'P2P_GATEWAY_HOST_TAKEN',
    message: /already routes to shop\. To move it: p2p hosts set shop\.example --service blog/,
  })
  const change = async (settings: object, isDone: (answer: { status: number }) => boolean, path = '/') => {
    await door.door.setHost({ name: 'shop.example', path: '/', by: 'test', atMs: 0, settings })
    return eventually(() => door.ask('shop.example', path), isDone)
  }

  const paused = await change({ pause: { page: '<h1>Back at noon</h1>' } }, ({ status }) => status === 503)
  assert.equal(paused.body, '<h1>Back at noon</h1>')
  assert.equal(paused.headers['retry-after'], '60')
  assert.equal((await door.ask('open.example')).body, 'shop', 'other hosts are unaffected')
  await change({ pause: null }, ({ status }) => status === 200)

  const passwordHash = await hashPassword('grüße:1', systemRandom)
  const asked = await change({ passwordHash }, ({ status }) => status === 401)
  assert.match(String(asked.headers['www-authenticate']), /^Basic realm=.*charset="UTF-8"/)
  const right = await door.ask('shop.example', '/', { headers: basic('anybody:grüße:1') })
  assert.deepEqual(
    [right.status, right.headers['x-authorization']],
    [200, 'none'],
    'the password is not forwarded to the service',
  )
  assert.equal((await door.ask('shop.example', '/', { headers: basic('anybody:wrong') })).status, 401)
  assert.equal((await door.ask('shop.example', '/', { headers: { authorization: 'Basic ???' } })).status, 401)
  const upgrade = { connection: 'Upgrade', upgrade: 'websocket' }
  assert.equal(
    (await door.ask('shop.example', '/', { headers: upgrade })).status,
    401,
    'a WebSocket also requires the password',
  )
  const own = await door.ask('open.example', '/', { headers: basic('a:b') })
  assert.match(
    String(own.headers['x-authorization']),
    /^Basic /,
    'credentials are forwarded when the service does its own authentication',
  )
  await change({ passwordHash: null }, ({ status }) => status === 200)

  await change({ timeoutMs: 1_000 }, ({ status }) => status === 504, '/never')
  assert.equal(seen.filter((each) => each === 'GET /never').length > 0, true)

  await change({ bodyBytesMax: 1_000, timeoutMs: null }, ({ status }) => status === 200)
  const post = (host: string, body: string) => door.ask(host, '/', { method: 'POST', body })
  await eventually(
    () => post('shop.example', 'x'.repeat(1_001)),
    ({ status }) => status === 413,
  )
  assert.equal((await post('shop.example', 'x'.repeat(1_000))).status, 200)
  assert.equal((await post('open.example', 'x'.repeat(100_000))).status, 200)

  // An endless body without a Content-Length.
  const url = { port: door.gateway.httpPort, method: 'POST', headers: { host: 'shop.example' } }
  const endless = request(url)
  endless.on('error', () => {})
  const [answer] = (await once(createReadStream('/dev/zero').pipe(endless), 'response')) as [IncomingMessage]
  assert.equal(answer.statusCode, 413)
  await text(answer)
  if (!endless.destroyed) await new Promise((resolve) => endless.once('close', resolve))
})

test('responds to a malformed request with a plain error and serves the next client', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') })
  await door.lead('shop.example', 'shop')
  const send = async (lines: string): Promise<string> => {
    const socket = connect(door.gateway.httpPort, '127.0.0.1')
    socket.write(`${lines}\r\nconnection: close\r\n\r\n`)
    return text(socket)
  }
  assert.match(
    await send(`GET / HTTP/1.1\r\nhost: shop.example\r\ncookie: ${'a'.repeat(40_000)}`),
    /^HTTP\/1\.1 431 [^]*32 KiB of headers\. Try clearing the cookies for this site/,
  )
  assert.match(await send('nonsense'), /^HTTP\/1\.1 400 /)
  assert.match(await send('GET / HTTP/1.1\r\nhost: shop.example\r\nhost: other.example'), /^HTTP\/1\.1 4/)
  assert.match(await send('GET http://other.example/ HTTP/1.1\r\nhost: shop.example'), /^HTTP\/1\.1 404 /)
  assert.match(await send('GET / HTTP/1.1\r\nhost: nobody.example'), /No site is configured for this/)
  for (const name of ['SHOP.Example', 'shop.example.', 'shop.example:80']) {
    assert.equal((await door.ask(name)).body, 'shop', name)
  }
})
