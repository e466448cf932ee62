import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, type OutgoingHttpHeaders, request, type ServerResponse } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import { brotliDecompressSync, createGunzip, gunzipSync } from 'node:zlib'
import { type TestGateway, startTestGateway } from '../support/gateway.ts'

const HOST = 'shop.example'
const TLS = { host: '127.0.0.1', servername: HOST, rejectUnauthorized: false }

function browse(t: TestContext, { gateway }: TestGateway) {
  const session = connectHttp2(`https://${HOST}`, { ...TLS, port: gateway.httpsPort })
  t.after(() => session.destroy())
  return session
}

async function open({ gateway }: TestGateway, path: string, headers: OutgoingHttpHeaders = {}, method = 'GET') {
  const sent = request({ port: gateway.httpPort, path, method, agent: false, headers: { host: HOST, ...headers } })
  return (await once(sent.end(), 'response'))[0] as IncomingMessage
}

function assertNoErrors({ log }: TestGateway): void {
  assert.deepEqual(
    log.lines.filter(({ level }) => level === 'ERROR'),
    [],
  )
}

test('a malformed response fails only its own request', async (t) => {
  const responses: [raw: string, http1: number, http2: number][] = [
    ['HTTP/1.1 999 Odd\r\nx-a: 1\r\ncontent-length: 2\r\n\r\nhi', 999, 502],
    ['HTTP/1.1 099 Odd\r\n\r\n', 502, 502],
    ['HTTP/1.1 101 Switching\r\nconnection: upgrade\r\nupgrade: x\r\n\r\n', 502, 502],
    ['HTTP/1.1 200 OK\r\nx-a: a\x01b\r\n\r\n', 502, 502],
    ['HTTP/1.1 200 OK\r\nx a: b\r\n\r\n', 502, 502],
    ['HTTP/1.1 200 OK\r\n:status: 200\r\n\r\n', 502, 502],
    ['HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\nhi', 502, 502],
    [`HTTP/1.1 200 OK\r\nx-a: ${'a'.repeat(70_000)}\r\n\r\n`, 502, 502],
    ['HTTP/1.1 302 Found\r\nlocation: /a\r\nlocation: /b\r\nconnection: a\r\nconnection: b\r\n\r\n', 302, 302],
    ['HTTP/1.1 204 None\r\ncontent-length: 2\r\n\r\nhi', 204, 204],
    ['HTTP/1.1 205 Reset\r\ncontent-length: 2\r\n\r\nhi', 205, 205],
    ['HTTP/1.1 304 Same\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n', 304, 304],
    [
      'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\ndate: a\r\ndate: b\r\nte: x\r\n\r\n',
      200,
      200,
    ],
    ['HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi and more', 200, 200],
    ['SSH-2.0-OpenSSH\r\n', 502, 502],
  ]
  const door = await startTestGateway(t, {
    shop: ({ url = '', socket }, response) =>
      url === '/' ? response.end('shop') : socket.end(responses[Number(url.slice(1))]?.[0] ?? ''),
  })
  await door.lead(HOST, 'shop')
  const session = browse(t, door)
  for (const [at, [raw, ...expected]] of responses.entries()) {
    const stream = session.request({ ':path': `/${at}` })
    const [[head]] = await Promise.all([once(stream, 'response'), text(stream)])
    assert.deepEqual([(await door.ask(HOST, `/${at}`)).status, head[':status']], expected, raw.slice(0, 100))
  }
  assert.equal(await text(session.request({ ':path': '/' })), 'shop')
  assertNoErrors(door)
})

test('an upload that the app rejects early completes and receives the response', async (t) => {
  const door = await startTestGateway(t, {
    shop({ url, socket }, response) {
      response.statusCode = url === '/' ? 200 : 401
      response.end('no', () => url === '/reset' && socket.destroy())
    },
  })
  await door.lead(HOST, 'shop')
  const session = browse(t, door)
  const upload = () => Readable.from(Array.from({ length: 100 }, () => Buffer.alloc(100_000)))
  for (const path of ['/keep', '/reset', '/reset', '/reset']) {
    const stream = upload().pipe(session.request({ ':method': 'POST', ':path': path }))
    const [[head]] = await Promise.all([once(stream, 'response'), once(stream.resume(), 'close')])
    assert.equal(head[':status'], 401, `HTTP/2 ${path}`)

    // Like a browser, this client reads only after it has sent everything.
    const socket = connectTls({ ...TLS, port: door.gateway.httpsPort })
    socket.write(`POST ${path} HTTP/1.1\r\nhost: ${HOST}\r\ncontent-length: 30000000\r\n\r\n`)
    assert.ifError(await new Promise((resolve) => socket.write(Buffer.alloc(30_000_000), resolve)))
    assert.match(String((await once(socket, 'data'))[0]), /^HTTP\/1\.1 401 /, path)
    socket.destroy()
  }
  assertNoErrors(door)
})

test('streams open before their first event, refused WebSockets have a readable body, and unusual TLS clients connect', async (t) => {
  const door = await startTestGateway(t, {
    shop({ url }, response) {
      if (url === '/events')
        response.writeHead(200, { 'content-type': 'text/event-stream', 'x-name': 'Zoë' }).write(Buffer.alloc(0))
      else response.writeHead(url === '/' ? 200 : 403, { 'transfer-encoding': 'chunked' }).end('shop')
    },
  })
  await door.lead(HOST, 'shop')
  const events = await open(door, '/events')
  assert.deepEqual([events.statusCode, events.headers['x-name']], [200, 'Zoë'])
  events.destroy()
  const stream = browse(t, door).request({ ':path': '/events' })
  assert.equal((await once(stream, 'response'))[0][':status'], 200)
  stream.destroy()

  const refused = await door.ask(HOST, '/socket', { headers: { connection: 'Upgrade', upgrade: 'websocket' } })
  assert.deepEqual([refused.status, refused.body], [403, 'shop'])

  const shakeHands = async (options: ConnectionOptions) => {
    const socket = connectTls({ ...TLS, port: door.gateway.httpsPort, ...options })
    t.after(() => socket.destroy())
    await once(socket, 'secureConnect')
    return socket
  }
  const nameless = await shakeHands({ servername: '' })
  nameless.write(`GET / HTTP/1.1\r\nhost: ${HOST}\r\nconnection: Upgrade, close\r\nupgrade: h2c\r\n\r\n`)
  assert.match(await text(nameless), /^HTTP\/1\.1 200 [^]*shop/)
  // The server does not offer the first group, so it sends a HelloRetryRequest.
  const retried = await shakeHands({ ecdhCurve: 'ffdhe8192:X25519', ALPNProtocols: ['h2'] })
  assert.equal(retried.alpnProtocol, 'h2')
  assert.match(retried.getPeerX509Certificate()?.subjectAltName ?? '', /shop\.example/)
  retried.destroy()
})

test('a failed WebSocket handshake gets 502 or 504, and the final bytes of an accepted WebSocket arrive', async (t) => {
  const last = 'x'.repeat(3_000_000)
  const door = await startTestGateway(t, {
    shop({ url, socket }, response) {
      if (url === '/') response.end('shop')
      else if (url === '/crash') socket.destroy()
      else if (url === '/accept')
        socket.end(`HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n${last}`)
    },
  })
  await door.lead(HOST, 'shop')
  await door.lead('hasty.example', 'shop', { settings: { timeoutMs: 1_000 } } as object)
  const headers = { connection: 'Upgrade', upgrade: 'websocket' }
  assert.equal((await door.ask(HOST, '/crash', { headers })).status, 502)
  assert.equal((await door.ask('hasty.example', '/never', { headers })).status, 504)
  const socket = connectTls({ ...TLS, port: door.gateway.httpsPort })
  socket.write(`GET /accept HTTP/1.1\r\nhost: ${HOST}\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\r\n`)
  assert.ok((await text(socket)).endsWith(`\r\n\r\n${last}`))
  assertNoErrors(door)
})

test('compresses responses when it is safe, and flushes streamed responses', async (t) => {
  const page = Array.from({ length: 60_000 }, (_, at) => `<p>${at * at}</p>`).join('')
  const streams: ServerResponse[] = []
  const door = await startTestGateway(t, {
    shop({ url = '' }, response) {
      const { pathname, searchParams } = new URL(url, 'http://shop')
      response.writeHead(Number(pathname.slice(1)) || 200, {
        'content-type': 'text/html',
        etag: '"a"',
        vary: 'Cookie',
        ...Object.fromEntries(searchParams),
      })
      if (pathname === '/stream') {
        streams.push(response)
        response.write('first')
      } else response.end(pathname === '/small' ? 'small' : page)
    },
  })
  await door.lead(HOST, 'shop', { settings: { compress: true } } as object)
  await door.lead('other.example', 'shop', { settings: { compress: true } } as object)
  await door.lead('plain.example', 'shop')
  const gzip = { 'accept-encoding': 'gzip' }

  const zipped = await open(door, '/', { 'accept-encoding': 'br;q=0.5, gzip' })
  assert.partialDeepStrictEqual(zipped.headers, {
    'content-encoding': 'gzip',
    etag: 'W/"a"',
    vary: 'Cookie, Accept-Encoding',
  })
  assert.equal(String(gunzipSync(await buffer(zipped))), page)
  const stream = browse(t, door).request({ ':path': `/?content-length=${page.length}`, 'accept-encoding': 'gzip, br' })
  assert.equal(String(brotliDecompressSync(await buffer(stream))), page)
  assert.equal((await door.ask(HOST, '/304', { headers: { 'if-none-match': 'W/"a"' } })).headers.etag, 'W/"a"')
  assert.equal(
    (await door.ask(HOST)).headers.vary,
    'Cookie, Accept-Encoding',
    'even when the response is not compressed',
  )

  const untouched: [string, Record<string, string>][] = [
    ['/', { 'accept-encoding': 'gzip;q=0, zstd' }],
    ['/', { ...gzip, range: 'bytes=0-' }],
    ['/', { ...gzip, host: 'plain.example' }],
    ['/206', gzip],
    ['/small?content-length=5', gzip],
    ['/?content-type=text/event-stream', gzip],
    ['/?content-type=image/png', gzip],
    ['/?content-encoding=zstd', gzip],
    ['/?cache-control=public,no-transform', gzip],
  ]
  for (const [path, headers] of untouched) {
    const { body, headers: got } = await door.ask(HOST, path, { headers })
    assert.ok((body === page || body === 'small') && got.etag === '"a"', `${path} ${JSON.stringify(headers)}`)
  }

  const flushed = (await open(door, '/stream', gzip)).pipe(createGunzip())
  assert.equal(String((await once(flushed, 'data'))[0]), 'first')
  const more = await Promise.all(Array.from({ length: 40 }, () => open(door, '/stream', gzip)))
  assert.equal(
    more.filter(({ headers }) => headers['content-encoding']).length,
    31,
    'concurrent compression is limited per host',
  )
  assert.equal((await door.ask('other.example', '/', { headers: gzip })).headers['content-encoding'], 'gzip')
  for (const response of streams) response.end()
  await Promise.all(more.map((each) => buffer(each)))
  assert.equal((await door.ask(HOST, '/', { headers: gzip })).headers['content-encoding'], 'gzip')
  assertNoErrors(door)
})
