import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request, type ServerResponse } from 'node:http'
import { connect, createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { Transport } from '../../../../src/transport/index.ts'
import { systemClock as clock } from '../../../../src/platform/index.ts'
import { silentLogger as log } from '../../../../src/base/logging/log.ts'

test('serves a tunnelled request with the client address reported by the gateway', async (t) => {
  const credentials = { current: () => assert.fail('no TLS handshake is expected'), onChange: () => () => {} }
  const revocations = { isRevoked: () => false, onChange: () => () => {} }
  const transport = new Transport(
    { clock, log, credentials, revocations } as unknown as ConstructorParameters<typeof Transport>[0],
    { bindAddress: '127.0.0.1', port: 0, cluster: 'c1' },
  )
  transport.route('GET', '/fast', async ({ connection }) => ({ status: 200, body: connection.remoteAddress }))
  transport.fallback((asked, response) => {
    const { remoteAddress, identity } = transport.facts(asked)
    ;(response as ServerResponse).end(JSON.stringify({ remoteAddress, identity: identity ?? null, url: asked.url }))
  })
  transport.onUpgrade((asked, socket) => {
    socket.end(
      `HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\nconnection: upgrade\r\n\r\n${transport.facts(asked).remoteAddress}`,
    )
  })

  // As in a real cluster, the connection is an HTTP/2 stream.
  const node: Http2Server = createServer().on('stream', (stream: ServerHttp2Stream) => {
    stream.respond({ ':status': 200 })
    transport.serve(stream)
  })
  node.listen(0, '127.0.0.1')
  await once(node, 'listening')
  const session = connect(`http://127.0.0.1:${(node.address() as AddressInfo).port}`)
  t.after(() => {
    session.destroy()
    node.close()
  })
  const ask = (path: string, headers: Record<string, string>) => {
    const tunnel = session.request({ ':method': 'POST' })
    return request({ createConnection: () => tunnel, path, headers: { 'x-p2p-client': '192.0.2.7', ...headers } }).end()
  }
  const answerOf = async (path: string): Promise<string> => {
    const [answer] = (await once(ask(path, { connection: 'close' }), 'response')) as [IncomingMessage]
    return text(answer)
  }
  assert.deepEqual(JSON.parse(await answerOf('/a')), { remoteAddress: '192.0.2.7', identity: null, url: '/a' })
  assert.equal(await answerOf('/fast'), '192.0.2.7')
  const [, socket, head] = await once(ask('/ws', { connection: 'upgrade', upgrade: 'x' }), 'upgrade')
  assert.equal(String(head) + (await text(socket)), '192.0.2.7')
})
