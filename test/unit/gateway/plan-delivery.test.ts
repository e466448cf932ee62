import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { Gateway, GatewayPlan, Host } from '../../../src/gateway/contract/gateway-admin.ts'
import type { GatewaySettings } from '../../../src/gateway/contract/gateway-settings.ts'
import { StoredGateways, type StoredGatewaysNeeds } from '../../../src/gateway/coordinator/stored-gateways.ts'
import { GatewayAgent, type GatewayAgentNeeds } from '../../../src/gateway/gateway-agent.ts'
import { systemFiles, systemRandom } from '../../../src/platform/index.ts'
import { routingProblems } from '../../../src/telemetry/problems/host-problems.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemberTable } from '../../support/member-table.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { testAuthority } from '../cli/stub-node.ts'
import { callMethod } from '../deploy/agent/node.ts'

const { signal } = new AbortController()
const GATEWAY: Gateway = { nodeId: 'w', httpPort: 80, httpsPort: 443, trustedProxies: [] }
const OPEN: Host = { name: 'shop.example', path: '/', service: 'shop', by: 'test', atMs: 0 }
const LOCKED: Host = { ...OPEN, passwordHash: 'hash' }
const LEADER = { kind: 'node', nodeId: 'c', role: 'coordinator', service: 'front_door' } as const
const { cert } = await testAuthority()

/** Connects a coordinator's gateway table to the agent of one gateway, which serves an open host. */
async function start(t: TestContext) {
  const clock = new ManualClock()
  const store = new MemoryStore()
  const membership = new MemberTable('w').coordinator('c', { term: 1 })
  const outdatedPlanPath = join(temporaryDirectory(t), 'outdated')
  const world = { host: OPEN, served: undefined as Host | undefined, onCall: async (): Promise<void> => {} }
  const common = { clock, log: silentLogger, membership }
  const startAgent = async () => {
    const needs = {
      ...common,
      store,
      files: systemFiles,
      outdatedPlanPath,
      recovery: { backupNumber: 0 },
      revocations: { isRevoked: () => false, onChange: () => () => {} },
      transport: { address: () => ({ host: '127.0.0.1', port: 8001 }), onUpgrade: () => {} },
      process: {
        applySettings: (settings?: GatewaySettings) => (world.served = settings?.plan.hosts[0]),
        state: async () => ({}),
        stop: async () => (world.served = undefined),
      },
    }
    const identity = { cluster: 'test', role: 'worker', nodeId: 'w' } as const
    const started = new GatewayAgent(needs as unknown as GatewayAgentNeeds, { identity, softwareVersion: '3.1.0' })
    await started.start(signal)
    return started
  }
  let agent = await startAgent()
  let revision = 0
  const needs = {
    ...common,
    store: new MemoryStore(),
    random: systemRandom,
    drains: { has: () => false },
    revisions: { mayReplace: async () => true },
    recovery: {},
    ownCertificates: { gateways: () => [] },
    planOf: async (gateway: Gateway): Promise<GatewayPlan> => ({
      gateway,
      identity: { certificateChainPem: cert, keyPem: '', trustPem: '' },
      hosts: [world.host],
      certificates: [],
      permits: {},
      revision: ++revision,
    }),
    calls: {
      async call(_method: string, params: object) {
        await world.onCall()
        return callMethod(agent.service, 'take_plan', params, LEADER)
      },
    },
  }
  const identity = { cluster: 'test', role: 'coordinator', nodeId: 'c' } as const
  const gateways = new StoredGateways(needs as unknown as StoredGatewaysNeeds, identity)
  t.after(() => Promise.all([gateways.stop(), agent.stop()]))
  const plan = () => gateways.state('w').plan
  await gateways.set(GATEWAY)
  await until(() => plan() === undefined)
  return Object.assign(world, {
    clock,
    store,
    membership,
    gateways,
    plan,
    problems: () =>
      routingProblems({ nowMs: 0, hosts: [], gateways: [{ nodeId: 'w', status: 'alive', plan: plan() }] }),
    change(host: Host): void {
      world.host = host
      gateways.onHostsChange()
      gateways.sendAll()
    },
    async restartAgent(): Promise<void> {
      await agent.stop()
      agent = await startAgent()
    },
  })
}

test('a gateway with a full disk applies a password, reports that it is not stored, and recovers', async (t) => {
  const world = await start(t)
  world.store.failure = new Error('The disk is full')
  world.change(LOCKED)
  await until(() => world.plan()?.state === 'unsaved')
  assert.deepEqual(world.served, LOCKED)
  assert.match(world.plan()?.text ?? '', /^Gateway w applies the current hosts but cannot store them: The disk is full/)
  assert.equal(world.problems()[0]?.title, 'Gateway w cannot store the current hosts')
  world.store.failure = undefined
  await until(() => (world.clock.advance(1_000), world.plan() === undefined))
  assert.deepEqual(world.problems(), [])
})

test('a gateway does not restart with a plan whose successor it could not store', async (t) => {
  const world = await start(t)
  world.store.failure = new Error('The disk is full')
  world.change(LOCKED)
  await until(() => world.plan()?.state === 'unsaved')
  await world.restartAgent()
  assert.equal(world.served, undefined)
  await until(() => (world.clock.advance(1_000), world.served !== undefined))
  assert.deepEqual(world.served, LOCKED)
})

test('a gateway stores its plan without the coordinator once the disk has room', async (t) => {
  const world = await start(t)
  world.store.failure = new Error('The disk is full')
  world.change(LOCKED)
  await until(() => world.plan()?.state === 'unsaved')
  await world.gateways.stop()
  world.store.failure = undefined
  world.clock.advance(5_000)
  await world.restartAgent()
  assert.deepEqual(world.served, LOCKED)
})

test('a gateway with a full disk restarts with its stored plan if the rules have not changed', async (t) => {
  const world = await start(t)
  world.store.failure = new Error('The disk is full')
  world.gateways.sendAll()
  await until(() => world.plan()?.state === 'unsaved')
  await world.restartAgent()
  assert.deepEqual(world.served, OPEN)
})

test('a gateway that does not respond is pending, and needs attention after a while', async (t) => {
  const world = await start(t)
  world.onCall = () => Promise.reject(new Error('timed out'))
  world.change(LOCKED)
  await until(() => world.plan()?.text.endsWith('timed out') === true)
  assert.deepEqual([world.plan()?.state, world.problems()], ['pending', []])
  world.clock.advance(15_000)
  assert.equal(world.problems()[0]?.severity, 'error')
})

test('the response to an earlier plan does not confirm a later change', async (t) => {
  const world = await start(t)
  let calls = 0
  world.onCall = async () => {
    if (++calls > 1) throw new Error('timed out')
    world.change(LOCKED)
  }
  world.change({ ...OPEN, compress: true })
  await until(() => calls === 2)
  assert.equal(world.plan()?.state, 'pending')
})
