import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Client } from 'undici'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import type { ServiceNode } from '../../../src/gateway/contract/gateway-settings.ts'
import { RetainedAssets } from '../../../src/gateway/process/assets/retained-assets.ts'
import { Compression } from '../../../src/gateway/process/compression.ts'
import { passRequest } from '../../../src/gateway/process/pass-request.ts'
import type { Traffic } from '../../../src/gateway/process/traffic.ts'
import type { Tunnel } from '../../../src/gateway/process/tunnel.ts'
import type { Tunnels } from '../../../src/gateway/process/tunnels.ts'
import { systemClock as clock } from '../../../src/platform/index.ts'

const PAGE = '/'
const NEW_SCRIPT = '/main.4f5a6b7c.js'
const HOST: Host = { name: 'shop.example', path: '/', service: 'shop', by: 'test', atMs: 0 }

async function listen(t: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return (server.address() as AddressInfo).port
}

/** Starts a gateway in front of nodes that each serve the given files. Nodes are tried in order. */
async function startGateway(t: TestContext, files: readonly (readonly string[])[]) {
  const asked: string[] = []
  const clients = await Promise.all(
    files.map(async (present, at) => {
      const server = createServer(({ url = '' }, response) => {
        asked.push(`${at} ${url}`)
        response.statusCode = present.includes(url) ? 200 : 404
        response.end(`node ${at}`)
      })
      return new Client(`http://127.0.0.1:${await listen(t, server)}`)
    }),
  )
  t.after(() => Promise.all(clients.map((client) => client.destroy())))
  const tunnelTo = (at: number): Tunnel => ({ nodeId: String(at), client: clients[at] }) as unknown as Tunnel
  const tunnels = {
    take: async () => tunnelTo(0),
    pickOtherNode: (_service: string, nodes: readonly string[]) =>
      nodes.length < clients.length ? { nodeId: String(nodes.length) } : undefined,
    open: async (_service: string, { nodeId }: ServiceNode) => tunnelTo(Number(nodeId)),
    allowCut: () => {},
    abandonIfSilent: () => () => {},
    release() {},
  } as unknown as Tunnels
  const traffic = { forwarded() {}, waits() {} } as unknown as Traffic
  const gateway = createServer((request, response: ServerResponse) => {
    void passRequest(
      { tunnels, traffic, clock, assets: new RetainedAssets({ clock }), compression: new Compression() },
      { host: HOST, request, response, headers: ['host', HOST.name] },
    )
  })
  const port = await listen(t, gateway)
  const ask = async (path: string): Promise<string> => {
    const answer = await fetch(`http://127.0.0.1:${port}${path}`)
    return `${answer.status} ${await answer.text()}`
  }
  return { ask, asked }
}

test("finds a page's script on the node that runs its version", async (t) => {
  const { ask, asked } = await startGateway(t, [[PAGE], [PAGE], [PAGE, NEW_SCRIPT]])
  assert.equal(await ask(NEW_SCRIPT), '200 node 2')
  assert.deepEqual(asked, [`0 ${NEW_SCRIPT}`, `1 ${NEW_SCRIPT}`, `2 ${NEW_SCRIPT}`])
})

test('returns 404 for a script after trying a few nodes', async (t) => {
  const { ask, asked } = await startGateway(
    t,
    Array.from({ length: 9 }, () => [PAGE]),
  )
  assert.match(await ask(NEW_SCRIPT), /^404 node \d$/)
  assert.equal(asked.length, 4)
})

test('requests a missing page only once', async (t) => {
  const { ask, asked } = await startGateway(t, [[], [PAGE]])
  assert.equal(await ask('/about'), '404 node 0')
  assert.deepEqual(asked, ['0 /about'])
})
