import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { EngineClient } from '../../../../src/service/containers/engine-client.ts'
import { EngineNetworks } from '../../../../src/service/containers/engine-networks.ts'

test('containers that start together inspect their network once, and a later one inspects it again', async () => {
  let gateway = '10.0.0.1'
  const paths: string[] = []
  const call = async (_method: string, path: string) => {
    paths.push(path)
    return { IPAM: { Config: [{ Subnet: '10.0.0.0/24', Gateway: gateway }] } }
  }
  const client = { call, version: async () => ({ isPodman: false }) } as unknown as EngineClient
  const networks = new EngineNetworks(client, 'installation')
  const join = async (slot: number) =>
    (await networks.join(`web-${slot}`, { name: 'web', instances: 4, manifest: {} }, slot))[0]?.nodeAddress

  assert.deepEqual(await Promise.all([0, 1, 2].map(join)), [gateway, gateway, gateway])
  assert.deepEqual(paths, ['/networks/p2p_web-28-installa', '/networks/bridge'])
  gateway = '10.0.0.2'
  assert.equal(await join(3), gateway)
})
