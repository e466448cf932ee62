import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createSecureServer } from 'node:http2'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { connect as connectTls } from 'node:tls'
import { ProxyProtocol } from '../../../src/gateway/process/proxy-protocol.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'
import { testAuthority } from '../cli/stub-node.ts'
import { TestLog } from '../transport/nodes.ts'

async function start(t: TestContext) {
  const clock = new ManualClock()
  const log = new TestLog()
  const server = createServer((request, response) => response.end(request.socket.remoteAddress))
  const protocol = new ProxyProtocol({ clock, log })
  protocol.setSenders(['127.0.0.1'])
  protocol.attach(server)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  /** Opens a connection. Each call of `send` resolves when the server has read the bytes. */
  async function open() {
    const client = connect({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', noDelay: true })
    const [socket] = (await once(server, 'connection')) as [Socket]
    const send = async (bytes: string): Promise<void> => {
      const total = socket.bytesRead + bytes.length
      client.write(bytes)
      await until(() => socket.bytesRead === total)
    }
    return { client, send, received: text(client) }
  }
  return { clock, open, reasons: () => log.lines.map(({ fields }) => fields?.reason) }
}

test('accepts a header that arrives in pieces, and sets no deadline on the rest of the connection', async (t) => {
  const { clock, open } = await start(t)
  const { client, send, received } = await open()
  for (const piece of ['PRO', 'XY TCP4 203.0.113.7 192.0.2.1 1 80\r', '\nGET / HT']) await send(piece)
  clock.advance(60_000)
  client.write('TP/1.0\r\n\r\n')
  assert.match(await received, /\r\n203\.0\.113\.7$/)
})

test('closes a connection whose header is late, and warns at most once a minute', async (t) => {
  const { clock, open, reasons } = await start(t)
  const connections = [await open(), await open()]
  for (const { send } of connections) await send('PROXY TCP4')
  clock.advance(10_000)
  for (const { received } of connections) assert.equal(await received, '')
  assert.deepEqual(reasons(), ['the header took more than 10 s'])
})

test('does not warn about connections that send nothing', async (t) => {
  const { clock, open, reasons } = await start(t)
  const checked = await open()
  const idle = await open()
  checked.client.end()
  assert.equal(await checked.received, '')
  clock.advance(10_000)
  assert.equal(await idle.received, '')
  assert.deepEqual(reasons(), [])
})

test('on the TLS port, warns once a minute about unexpected headers, and serves other clients', async (t) => {
  const clock = new ManualClock()
  const log = new TestLog()
  const { ca, cert, key } = await testAuthority()
  const server = createSecureServer(
    { cert, key, allowHTTP1: true },
    (_request, response) => void response.end('served'),
  )
  new ProxyProtocol({ clock, log }).attach(server)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  const refused = (bytes: string) =>
    new Promise((resolve) => connect(address).on('error', resolve).on('close', resolve).end(bytes).resume())
  for (const bytes of ['', 'GET / HTTP/1.0\r\n\r\n']) await refused(bytes)
  assert.equal(log.lines.length, 0)
  for (let count = 0; count < 2; count++) await refused('PROXY TCP4 203.0.113.7 192.0.2.1 1 443\r\n')
  assert.equal(log.lines.length, 1)
  clock.advance(60_000)
  await refused('\r\n\r\n\0\r\nQUIT\n\x20\0\0\0')
  assert.match(log.lines[1]?.message ?? '', /unexpected PROXY protocol header.*--proxy-protocol/)

  const client = connectTls({ ...address, ca })
  client.write('GET / HTTP/1.0\r\n\r\n')
  assert.match(await text(client), /served$/)

  const idle = connect(address)
  await once(server, 'connection')
  clock.advance(10_000)
  assert.equal(await text(idle), '')
})
