import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join as joinPath } from 'node:path'
import { type TestContext, test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { AddressFile } from '../../../../src/runtime/containers/address-file.ts'
import type { EngineClient } from '../../../../src/runtime/containers/engine-client.ts'
import { EngineNetworks } from '../../../../src/runtime/containers/engine-networks.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const addressPath = (t: TestContext): string => joinPath(temporaryDirectory(t, 'p2p-addresses-'), 'addresses.json')

/** Returns the networks of a new node process, and a function that starts a service of a Compose project and returns its address. */
function nodeProcess(path: string, Subnet = '10.0.0.0/24') {
  const call = async () => ({ IPAM: { Config: [{ Subnet }] } })
  const client = { call, version: async () => ({ isPodman: false }) } as unknown as EngineClient
  const networks = new EngineNetworks(client, 'installation', new AddressFile(silentLogger, path))
  const manifest = parseManifest({
    permissions: { net: true },
    container: { compose: true, network: { name: 'shop' } },
  })
  const start = async (name: string) => {
    await networks.join(name, { name, instances: 1, manifest }, 0)
    return networks.placesOf(name)[0]?.stable?.address
  }
  return { networks, start }
}

test('the next node process gives each instance its address, unless the network has another subnet', async (t) => {
  const path = addressPath(t)
  const first = nodeProcess(path)
  const db = await first.start('db')
  const web = await first.start('web')
  const second = nodeProcess(path)
  assert.deepEqual([await second.start('web'), await second.start('db')], [web, db])
  assert.equal(await nodeProcess(path, '10.9.0.0/24').start('web'), '10.9.0.128')
})

test('a container of a release that stored no addresses keeps its address', async (t) => {
  const path = addressPath(t)
  const { networks } = nodeProcess(path)
  networks.adopt('old', 'db', 0, [
    { name: 'p2p-shop-installa', stable: { subnet: '10.0.0.0/24', address: '10.0.0.171' } },
  ])
  await networks.storeAddresses()
  assert.equal(await nodeProcess(path).start('db'), '10.0.0.171')
})

test('a container starts although the addresses can be neither read nor stored', async (t) => {
  const path = addressPath(t)
  writeFileSync(path, '{"p2p-shop')
  mkdirSync(`${path}.new`)
  assert.equal(await nodeProcess(path).start('db'), '10.0.0.128')
})

test('containers that start together inspect their network once, and a later one inspects it again', async (t) => {
  let gateway = '10.0.0.1'
  const paths: string[] = []
  const call = async (_method: string, path: string) => {
    paths.push(path)
    return { IPAM: { Config: [{ Subnet: '10.0.0.0/24', Gateway: gateway }] } }
  }
  const client = { call, version: async () => ({ isPodman: false }) } as unknown as EngineClient
  const networks = new EngineNetworks(client, 'installation', new AddressFile(silentLogger, addressPath(t)))
  const join = async (slot: number) =>
    (await networks.join(`web-${slot}`, { name: 'web', instances: 4, manifest: {} }, slot))[0]?.nodeAddress

  assert.deepEqual(await Promise.all([0, 1, 2].map(join)), [gateway, gateway, gateway])
  assert.deepEqual(paths, ['/networks/p2p_web-28-installa', '/networks/bridge'])
  gateway = '10.0.0.2'
  assert.equal(await join(3), gateway)
})
