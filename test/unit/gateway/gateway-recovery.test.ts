import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { test, type TestContext } from 'node:test'
import { utf8 } from '../../../src/base/binary/bytes.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { Gateway, GatewayPlan } from '../../../src/gateway/contract/gateway-admin.ts'
import type { GatewaySettings } from '../../../src/gateway/contract/gateway-settings.ts'
import { PlanRevisions, type PlanRevisionsNeeds } from '../../../src/gateway/coordinator/plan-revisions.ts'
import { StoredGateways, type StoredGatewaysNeeds } from '../../../src/gateway/coordinator/stored-gateways.ts'
import { GatewayAgent, type GatewayAgentNeeds } from '../../../src/gateway/gateway-agent.ts'
import { isPermitted, signPermit } from '../../../src/gateway/permit.ts'
import { systemFiles, systemRandom } from '../../../src/platform/index.ts'
import { createRecovery } from '../../../src/storage/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemberTable } from '../../support/member-table.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { testAuthority } from '../cli/stub-node.ts'
import { callMethod } from '../deploy/agent/node.ts'

const GATEWAY: Gateway = { nodeId: 'c', httpPort: 8080, httpsPort: 8443, trustedProxies: [] }
const IDENTITY = { cluster: 'test', role: 'coordinator', nodeId: 'c' } as const
const { cert } = await testAuthority()

/** Starts a coordinator that is its own gateway, with a plan from the former leader `old`. */
async function start(t: TestContext) {
  const revoked = new Set<string>()
  const signer = { certificateChainPem: 'old', sign: (bytes: Uint8Array) => utf8(hash('sha256', bytes)) }
  const verifier = {
    verify(bytes: Uint8Array, signature: Uint8Array, nodeId: string, options?: { isFormerAllowed: boolean }) {
      const isValid = Buffer.from(signature).equals(signer.sign(bytes))
      return isValid && (options?.isFormerAllowed || !revoked.has(nodeId)) ? { ...IDENTITY, nodeId } : undefined
    },
  }
  const membership = new MemberTable('c').coordinator('c')
  const common = { clock: new ManualClock(), log: silentLogger, store: new MemoryStore(), membership }
  const recovery = createRecovery(common)
  const world = { served: undefined as GatewayPlan | undefined }
  const agentNeeds = {
    ...common,
    recovery,
    files: systemFiles,
    outdatedPlanPath: `${temporaryDirectory(t)}/outdated`,
    revocations: { isRevoked: () => false, onChange: () => () => {} },
    transport: { address: () => ({ host: '127.0.0.1', port: 8001 }), onUpgrade: () => {} },
    process: {
      applySettings: (settings?: GatewaySettings) => (world.served = settings?.plan),
      state: async () => ({}),
      stop: async () => {},
    },
  }
  const options = { identity: IDENTITY, softwareVersion: '3.2.0' }
  const agent = new GatewayAgent(agentNeeds as unknown as GatewayAgentNeeds, options)
  await agent.start()
  const call = (method: string, params: object) =>
    callMethod(agent.service, method.replace('gateway/', ''), params, {
      kind: 'node',
      ...IDENTITY,
      service: 'front_door',
    })
  const needs = { ...common, recovery, signer, verifier, random: systemRandom, calls: { call } }
  const revisions = new PlanRevisions(needs as unknown as PlanRevisionsNeeds, IDENTITY)
  const gatewayNeeds = {
    ...needs,
    revisions,
    drains: { has: () => false },
    authority: { isRevoked: (nodeId: string) => revoked.has(nodeId), revokeGateway: async () => {} },
    ownCertificates: { gateways: () => [], delete: async () => {} },
    planOf: (gateway: Gateway) =>
      revisions.sign({
        gateway,
        identity: { certificateChainPem: cert, keyPem: '', trustPem: '' },
        hosts: [{ name: 'shop.example', path: '/', service: 'shop', by: '', atMs: 0 }],
        certificates: [],
        permits: { shop: signPermit(signer, 'test', 'shop') },
      }),
  }
  const gateways = new StoredGateways(gatewayNeeds as unknown as StoredGatewaysNeeds, IDENTITY)
  t.after(() => Promise.all([gateways.stop(), agent.stop()]))
  await gateways.set(GATEWAY)
  await until(() => gateways.state('c').state === 'running')
  signer.certificateChainPem = 'c'
  const mayReachShop = (): boolean => isPermitted(verifier, 'test', 'shop', world.served?.permits.shop ?? '')
  return Object.assign(world, { revoked, membership, recovery, revisions, gateways, mayReachShop })
}

test("a survivor's gateway keeps its hosts and gets valid permits before the state is confirmed", async (t) => {
  const world = await start(t)
  const { hosts, revision } = world.served ?? assert.fail('the gateway is closed')
  world.revoked.add('old')
  await world.recovery.begin('survivor')
  assert.equal(world.mayReachShop(), false)
  world.gateways.sendAll()
  await until(world.mayReachShop)
  assert.deepEqual([world.served?.hosts, world.served?.revision], [hosts, revision])
  assert.equal((await world.revisions.heldBy('c', t.signal)).kind, 'signed')
})

test('a plan from a backup stays closed, also after a later recovery from a survivor', async (t) => {
  const world = await start(t)
  await world.recovery.begin()
  await world.recovery.end()
  await world.recovery.begin('survivor')
  world.membership.set('w')
  assert.equal(world.served, undefined)
})

test('a node that rejoins after a revocation is listed as a former gateway until an admin decides', async (t) => {
  const { gateways, revoked } = await start(t)
  revoked.add('c')
  await gateways.remove('c')
  assert.deepEqual(gateways.former(), [{ ...GATEWAY, hasRejoined: false }])
  revoked.clear()
  assert.deepEqual([gateways.list(), gateways.former()], [[], [{ ...GATEWAY, hasRejoined: true }]])
  assert.deepEqual([await gateways.dismissFormer('c'), gateways.former()], [true, []])
})
