import assert from 'node:assert/strict'
import { once } from 'node:events'
import { duplexPair } from 'node:stream'
import { test } from 'node:test'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { passSocket } from '../../../src/gateway/process/pass-socket.ts'
import type { Traffic } from '../../../src/gateway/process/traffic.ts'
import type { Tunnels } from '../../../src/gateway/process/tunnels.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'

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

/** Returns the response headers that the client receives. @param response the instance's response, or undefined if there is no instance */
async function handshake(response: string | undefined): Promise<string> {
  const [client, socket] = duplexPair()
  const [stream, instance] = duplexPair()
  instance.once('data', () => instance.write(response ?? ''))
  const take = async () => {
    if (response === undefined) throw new Error('no instance')
    return { nodeId: 'worker-1', stream: Object.assign(stream, { close: ignore }) }
  }
  const tunnels = { take, markStream: ignore, release: ignore } as unknown as Tunnels
  const traffic = { forwarded: ignore, responded: ignore, failed: ignore } as unknown as Traffic
  const received = once(client, 'data')
  const proxied = { service: 'shop', host: HOST, socket, head: Buffer.alloc(0), headers: [], path: '/' }
  await passSocket({ tunnels, traffic, clock: new SimulatedClock() }, { ...proxied, affinity: undefined })
  return String(await received)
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
