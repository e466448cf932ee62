import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { type AddressInfo, createServer as createTcpServer } from 'node:net'
import { test, type TestContext } from 'node:test'
import type { Lookup } from '../../../src/base/net/external-hosts.ts'
import { httpRequest } from '../../../src/platform/http-request.ts'

async function serve(t: TestContext, listener: RequestListener): Promise<number> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

test('returns a redirect instead of following it', async (t) => {
  const port = await serve(t, (_request, response) => response.writeHead(302, { location: '/next' }).end('moved'))

  const { status, headers, text, isCut } = await httpRequest(`http://127.0.0.1:${port}`, { bytesMax: 5 })

  assert.deepEqual([status, headers.location, text, isCut], [302, '/next', 'moved', false])
})

test('stops reading at the size limit, even if the body never ends', async (t) => {
  const port = await serve(t, (_request, response) => response.write('abcdef'))

  const { text, isCut } = await httpRequest(`http://127.0.0.1:${port}`, { bytesMax: 5 })

  assert.deepEqual([text, isCut], ['abcde', true])
})

test('opens a new connection for each request, to the address that the lookup gives', async (t) => {
  const port = await serve(t, ({ headers }, response) => response.end(headers.host))
  const lookup = t.mock.fn<Lookup>((_host, _options, done) => done(null, [{ address: '127.0.0.1', family: 4 }]))
  const send = () => httpRequest(`http://checked.localhost:${port}`, { bytesMax: 100, connect: { lookup } })

  assert.equal((await send()).text, `checked.localhost:${port}`)
  await send()

  assert.equal(lookup.mock.callCount(), 2)
})

test('the time limit and the signal end a request in its TLS handshake or in its body', async (t) => {
  const silent = createTcpServer((socket) => socket.on('error', () => {}).resume()).listen(0, '127.0.0.1')
  await once(silent, 'listening')
  t.after(() => silent.close())
  const stalling = await serve(t, (_request, response) => response.write('a'))

  for (const url of [`https://127.0.0.1:${(silent.address() as AddressInfo).port}`, `http://127.0.0.1:${stalling}`]) {
    await assert.rejects(httpRequest(url, { bytesMax: 5, timeoutMs: 100 }), { code: 'ETIMEDOUT' })
    await assert.rejects(httpRequest(url, { bytesMax: 5, signal: AbortSignal.timeout(100) }), { name: 'TimeoutError' })
    await assert.rejects(httpRequest(url, { bytesMax: 5, signal: AbortSignal.abort(new Error('stop')) }), /stop/)
  }
})
