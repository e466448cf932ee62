import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { after, test } from 'node:test'
import { createTestAuthority } from '../../unit/transport/certificates.ts'
import { requestHttp1, requestHttp2, openHttp2, startTestNode } from '../../unit/transport/nodes.ts'

const authority = await createTestAuthority('test')
const stops: (() => Promise<void>)[] = []
after(() => Promise.all(stops.map((stop) => stop())))

/** Starts a node whose routes respond with streams. `ended` resolves when an endless stream is cancelled. */
async function startServer() {
  const node = await startTestNode(authority, 'server', { limits: { stopGraceMs: 50 } })
  stops.push(node.stop)
  const ended = Promise.withResolvers<void>()
  async function* lines(count: number): AsyncGenerator<string> {
    try {
      for (let n = 0; n < count; n++) yield `${n}\n`
    } finally {
      ended.resolve()
    }
  }
  const headers = { 'content-type': 'application/x-ndjson' }
  const route = (path: string, count: number): void =>
    node.transport.route('GET', path, async () => ({ status: 200, headers, body: Readable.from(lines(count)) }))
  route('/three', 3)
  route('/endless', Infinity)
  return { port: node.transport.address().port, ended: ended.promise }
}

test('a route can stream a response of unknown length over HTTP/2 and HTTP/1.1', async () => {
  const { port } = await startServer()
  const session = await openHttp2(port)
  const answer = await requestHttp2(session, '/three')
  assert.equal(answer.text, '0\n1\n2\n')
  assert.equal(answer.headers['content-length'], undefined)
  assert.equal((await requestHttp1(port, '/three')).text, '0\n1\n2\n')
  session.destroy()
})

test('cancels the source of a stream when the client disconnects', async () => {
  const { port, ended } = await startServer()
  const session = await openHttp2(port)
  const stream = session.request({ ':path': '/endless' })
  stream.on('error', () => {})
  await once(stream, 'data')
  stream.destroy()
  await ended
  session.destroy()
})
