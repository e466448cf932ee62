import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { type Duplex, duplexPair } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import { connect, createServer } from 'node:tls'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { passSocket } from '../../../src/gateway/process/pass-socket.ts'
import type { Traffic } from '../../../src/gateway/process/traffic.ts'
import type { Tunnels } from '../../../src/gateway/process/tunnels.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'
import { testAuthority } from '../cli/stub-node.ts'

const HOST: Host = {
  name: 'shop.example',
  path: '/',
  service: 'shop',
  by: 'ada',
  atMs: 0,
  headers: [
    { name: 'X-Frame-Options', value: 'DENY' },
    { name: 'Server', value: '' },
  ],
}
const OWN_HEADERS = 'server: shop\r\nx-frame-options: SAMEORIGIN\r\nX-Own: kept\r\n'
const ignore = (): void => {}

/** Proxies the socket. @param response the instance's response, or undefined if there is no instance @returns the instance's connection */
async function pass(socket: Duplex, response: string | undefined): Promise<Duplex> {
  const [stream, instance] = duplexPair()
  instance.once('data', () => instance.write(response ?? ''))
  const take = async () => {
    if (response === undefined) throw new Error('no instance')
    return { nodeId: 'worker-1', stream: Object.assign(stream, { close: ignore }) }
  }
  const tunnels = { take, allowCut: ignore, release: ignore, abandonIfSilent: () => ignore } as unknown as Tunnels
  const traffic = { forwarded: ignore, responded: ignore, failed: ignore } as unknown as Traffic
  const proxied = { service: 'shop', host: HOST, socket, head: Buffer.alloc(0), headers: [], path: '/' }
  await passSocket({ tunnels, traffic, clock: new SimulatedClock() }, { ...proxied, affinity: undefined })
  return instance
}

/** Returns the response headers that the client receives. */
async function handshake(response: string | undefined): Promise<string> {
  const [client, socket] = duplexPair()
  const received = once(client, 'data')
  await pass(socket, response)
  return String(await received)
}

async function tlsPair(t: TestContext): Promise<[client: Duplex, socket: Duplex]> {
  const { ca, cert, key } = await testAuthority()
  const server = createServer({ cert, key })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const client = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, ca })
  const [socket] = await once(server, 'secureConnection')
  return [client, socket]
}

test("applies the host's headers to accepted and rejected WebSocket handshakes", async () => {
  for (const start of [
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n',
    'HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n',
  ]) {
    const head = await handshake(`${start}${OWN_HEADERS}\r\n`)
    assert.ok(head.startsWith(`${start}X-Own: kept\r\nX-Frame-Options: DENY\r\n`), head)
  }
})

test("applies the host's headers when the gateway refuses a WebSocket handshake", async () => {
  const head = await handshake(undefined)
  assert.match(head, /^HTTP\/1.1 50\d .*^x-frame-options: DENY\r$/ms)
  assert.doesNotMatch(head, /^server:/im)
})

test('a TLS client that has finished sending still receives the remaining bytes', async (t) => {
  const [client, socket] = await tlsPair(t)
  const instance = await pass(
    socket,
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
  )
  client.end('question')
  await once(instance, 'end')
  await new Promise(setImmediate)
  instance.end('the rest')
  assert.match(await text(client), /\r\n\r\nthe rest$/)
})

test('passes the body of a rejected handshake and closes, with few listeners on the socket', async (t) => {
  const [client, socket] = await tlsPair(t)
  const before = socket.listenerCount('close')
  const instance = await pass(socket, 'HTTP/1.1 403 Forbidden\r\nContent-Length: 6\r\n\r\nden')
  assert.ok(socket.listenerCount('close') <= before + 3)
  instance.write('ied')
  assert.match(await text(client), /\r\n\r\ndenied$/)
})
