import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, constants } from 'node:http2'
import { buffer, text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { type TestGateway, startTestGateway } from '../support/gateway.ts'

/** Opens an HTTP/2 connection to the gateway, as a browser does. */
function visit(t: TestContext, { gateway }: TestGateway) {
  const session = connect('https://shop.example', {
    port: gateway.httpsPort,
    host: '127.0.0.1',
    servername: 'shop.example',
    rejectUnauthorized: false,
  })
  t.after(() => session.destroy())
  return (path: string, headers = {}) => session.request({ ':path': path, ...headers })
}

test('large responses and uploads arrive intact over HTTP/2, and a cancelled request does not affect others', async (t) => {
  const large = randomBytes(8_000_000)
  const digestOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
  const left = Promise.withResolvers<void>()
  const door = await startTestGateway(t, {
    async shop(asked, response) {
      if (asked.method === 'POST') response.end(digestOf(await buffer(asked)))
      else if (asked.url === '/large') response.end(large)
      else if (asked.url === '/forever') {
        response.once('close', left.resolve)
        response.write('begun')
      } else response.writeHead(200, { 'set-cookie': ['a=1', 'b=2'] }).end(asked.headers.host)
    },
  })
  await door.lead('shop.example', 'shop')
  const ask = visit(t, door)

  const small = ask('/')
  const [answered] = await once(small, 'response')
  assert.deepEqual([answered[':status'], answered['set-cookie']], [200, ['a=1', 'b=2']])
  assert.equal(await text(small), 'shop.example:443')

  const one = ask('/large')
  const other = ask('/large')
  const upload = ask('/', { ':method': 'POST' })
  upload.end(large)
  const digests = await Promise.all([buffer(one), buffer(other), buffer(upload)])
  assert.deepEqual([digestOf(digests[0]), digestOf(digests[1]), String(digests[2])], Array(3).fill(digestOf(large)))

  const leaving = ask('/forever')
  assert.equal(String((await once(leaving, 'data'))[0]), 'begun')
  leaving.close(constants.NGHTTP2_CANCEL)
  await left.promise
  assert.equal(await text(ask('/')), 'shop.example:443')
})

test('a slow client receives all the large images of a page', async (t) => {
  const picture = Buffer.alloc(1_000_000)
  const door = await startTestGateway(t, {
    shop: (asked, response) => response.end(asked.url === '/' ? 'shop' : picture),
  })
  await door.lead('shop.example', 'shop')
  const ask = visit(t, door)
  const pictures = Array.from({ length: 90 }, (_, at) => ask(`/${at}.png`).pause())
  await Promise.all(pictures.map((each) => once(each, 'response')))
  for (let count = 0; count < 20; count++) assert.equal(await text(ask('/')), 'shop')
  const sizes = await Promise.all(pictures.map(async (each) => (await buffer(each)).length))
  assert.deepEqual([...new Set(sizes)], [picture.length])
})

test('a backend may close its connection before a slow client has read the whole response', async (t) => {
  const picture = Buffer.alloc(1_000_000)
  const door = await startTestGateway(t, {
    shop(asked, response) {
      if (asked.url === '/') {
        response.end('shop')
        return
      }
      response.setHeader('connection', 'keep-alive')
      response.end(picture, () => asked.socket.end())
    },
  })
  await door.lead('shop.example', 'shop')
  const ask = visit(t, door)
  const pictures = Array.from({ length: 50 }, (_, at) => ask(`/${at}.png`))
  const sizes = await Promise.all(pictures.map(async (each) => (await buffer(each)).length))
  assert.deepEqual([...new Set(sizes)], [picture.length])
})

test('a client detects a truncated response', async (t) => {
  const door = await startTestGateway(t, {
    shop(asked, response) {
      if (asked.url === '/') response.end('shop')
      else response.write('half of it', () => asked.socket.destroy())
    },
  })
  await door.lead('shop.example', 'shop')
  await assert.rejects(text(visit(t, door)('/half')), /NGHTTP2_INTERNAL_ERROR/)
})
