import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request, type ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import type { TlsMaterial } from '../../../src/base/secrets/credentials.ts'
import type { GatewaySettings } from '../../../src/gateway/contract/gateway-settings.ts'
import { NodeConnections } from '../../../src/gateway/process/node-connections.ts'
import { acceptTunnels } from '../../../src/gateway/tunnel/upgrade-to-tunnels.ts'
import { gatewayAuthority } from '../../../src/node/gateway/gateway-control.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { type TestGateway, startTestGateway } from '../support/gateway.ts'
import { eventually } from '../support/node-process.ts'

const notCalledBack = () => Promise.reject(new Error('no node dials this gateway'))

/** Opens a tunnel to the shop without a real gateway, as anyone with a gateway's key could. */
async function openTunnel({ address, cluster, gateway, plan }: TestGateway, identity: TlsMaterial) {
  const node = { nodeId: 'edge-1', addresses: [address], version: '1.0.0' }
  const settings: GatewaySettings = {
    cluster,
    plan: { gateway, identity, hosts: [], certificates: [], permits: plan().permits },
    services: { shop: [node] },
  }
  const connections = new NodeConnections({ clock: systemClock, dialBack: notCalledBack, onDraining() {} })
  connections.applySettings(settings)
  return (await connections.open(node.nodeId, 'shop')).stream
}

/** A tunnel that is cut while a ping is in flight closes with an error. */
const closing = (tunnel: Duplex): Promise<unknown> => new Promise((resolve) => tunnel.once('close', resolve))

const REFUSED = { code: 'P2P_TRANSPORT_UNREACHABLE', message: /the peer refused the tunnel upgrade \(403\)/ }

test('a removed gateway finishes its requests, then its tunnels are closed and its certificate is refused', async (t) => {
  const slow = Promise.withResolvers<ServerResponse>()
  const door = await startTestGateway(t, {
    shop(asked, response) {
      if (asked.url !== '/slow') response.end('shop')
      else response.write('begun', () => slow.resolve(response))
    },
  })
  await door.lead('shop.example', 'shop')
  const { identity } = door.plan()
  const isCut = closing(await openTunnel(door, identity))

  const url = { port: door.gateway.httpPort, path: '/slow', headers: { host: 'shop.example' } }
  const [answer] = (await once(request(url).end(), 'response')) as [IncomingMessage]
  assert.equal(await door.door.removeGateway('edge-1'), true)
  const finishing = await slow.promise
  finishing.end(' and finished')
  assert.equal(await text(answer), 'begun and finished')

  await isCut
  await assert.rejects(openTunnel(door, identity), REFUSED)
  await eventually(
    async () => door.store.keys('gateway/certificates/node/'),
    (keys) => keys.length === 0,
  )
  await assert.rejects(door.ask('shop.example'), { code: 'ECONNREFUSED' })
})

test('revoking a node revokes all certificates of its gateway and removes the gateway from the list', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('shop') })
  await door.lead('shop.example', 'shop')
  await door.certify('edge-2', 'worker')
  await door.door.setGateway({ ...door.gateway, nodeId: 'edge-2' })
  // The certificate was renewed, and the old one is still valid.
  const identities = [1, 2].map(() => gatewayAuthority(door.ca).certify({ gateway: 'edge-2' }))
  const tunnels = await Promise.all(identities.map(async (identity) => openTunnel(door, await identity)))
  const areCut = tunnels.map(closing)

  await door.ca.revokeNode('edge-2')
  await Promise.all(areCut)
  for (const identity of identities) await assert.rejects(openTunnel(door, await identity), REFUSED)
  assert.deepEqual(
    door.door.gateways().map(({ nodeId }) => nodeId),
    ['edge-1'],
  )
  // Other nodes learn of it from the revocation list that coordinators announce.
  const revoked = new Set(door.ca.revokedSerials())
  for (const { serial } of await Promise.all(identities)) assert.ok(revoked.has(serial))
  assert.equal((await door.ask('shop.example')).body, 'shop', 'the other gateway keeps serving')
})

test('a gateway resets its downloads from a node that has been revoked', async (t) => {
  const door = await startTestGateway(t, {
    shop: ({ url }, response) => (url === '/endless' ? response.write('begun') : response.end('shop')),
  })
  await door.lead('shop.example', 'shop')
  const url = { port: door.gateway.httpPort, path: '/endless', headers: { host: 'shop.example' } }
  const [answer] = (await once(request(url).end(), 'response')) as [IncomingMessage]
  // Another certificate stands in for the node's own, which the gateway's node needs here.
  await door.certify('edge-2', 'worker')
  await door.ca.revokeNode('edge-2')
  door.remove(door.ca.revokedSerials()[0] as string)
  await assert.rejects(text(answer), { code: 'ECONNRESET' })
})

test('a node that the gateway cannot reach dials the gateway', async (t) => {
  const programs = { shop: (_request: unknown, response: ServerResponse) => response.end('shop') }
  const door = await startTestGateway(t, programs, { isBehindNat: true })
  await door.lead('shop.example', 'shop')
  assert.equal((await door.ask('shop.example')).body, 'shop')
})

test('a node that dialled a gateway disconnects when the gateway certificate is revoked', async (t) => {
  const door = await startTestGateway(t, {})
  const { certificateChainPem: cert, keyPem: key } = await gatewayAuthority(door.ca).certify({ gateway: 'edge-2' })
  const gateway = createServer({ cert, key }).listen(0, '127.0.0.1')
  await once(gateway, 'listening')
  t.after(() => gateway.close())
  const asked = once(gateway, 'upgrade') as Promise<[IncomingMessage, Duplex]>
  const addresses = [`127.0.0.1:${(gateway.address() as AddressInfo).port}`]
  const dialled = door.tunnels.dial('edge-2', { addresses, token: 'a' }, t.signal)
  const [, socket] = await asked
  acceptTunnels(socket, () => {})
  await dialled
  const isCut = once(socket.resume(), 'close')
  await gatewayAuthority(door.ca).revokeGateway('edge-2')
  await isCut
})
