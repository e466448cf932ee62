import assert from 'node:assert/strict'
import { suite, test, type TestContext } from 'node:test'
import type { ControlStore } from '../../../src/base/store/control-store.ts'
import { DeployError, RpcError } from '../../../src/base/errors.ts'
import type { NodeIdentity, Principal } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { ArtifactFacts } from '../../../src/bundles/store/artifact-facts.ts'
import { OperationRunner } from '../../../src/deploy/coordinator/operations/operation-runner.ts'
import { OperationStore } from '../../../src/deploy/coordinator/operations/operation-store.ts'
import { ClusterUpgrades } from '../../../src/upgrades/coordinator/cluster-upgrades.ts'
import type { RolloutStatus } from '../../../src/deploy/contract/deployment.ts'
import type { Caller } from '../../../src/service/index.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { openVault, type World, world } from '../storage/support.ts'
import { callMethod } from '../deploy/agent/node.ts'
import { serviceRecord, StubMembers } from '../deploy/members.ts'

const COORDINATOR: NodeIdentity = { cluster: 'test', role: 'coordinator', nodeId: 'c1' }
const ADMIN: Principal = { kind: 'person', name: 'ada', role: 'admin' }
const digest = 'b'.repeat(64)
const HOUR_MS = 60 * 60_000

interface Order {
  node: string
  upgrade: string
}

class Coordinator {
  deployments: object[] = []
  readonly clock = new SimulatedClock()
  readonly members = new StubMembers('c1', () => this.clock.wallMs())
  readonly world: World = world()
  readonly orders: Order[] = []
  /** The error with which each node rejects an upgrade request. */
  refusals = new Map<string, Error>()
  kind = 'program'
  /** If set, every write to the store fails with this error. */
  storeFailure: Error | undefined
  /** The number of times that the state was restored from a backup. */
  recoveries = 0
  upgrades!: ClusterUpgrades
  runner!: OperationRunner
  store!: ControlStore
  #vault: Awaited<ReturnType<typeof openVault>> | undefined
  #starts = 0

  constructor() {
    const services = [serviceRecord('program')]
    this.members.set('c1', 'coordinator', { services })
    for (const id of ['w1', 'w2', 'w3']) this.members.set(id, 'worker', { services })
  }

  async start(t?: TestContext): Promise<this> {
    t?.after(() => this.stop())
    this.#vault = await openVault({ needs: { ...this.world.needs, clock: this.clock } })
    const call = async (_method: string, params: unknown, _context: unknown, node: unknown): Promise<object> => {
      const { upgrade } = params as { upgrade: string }
      this.orders.push({ node: node as string, upgrade })
      const refusal = this.refusals.get(node as string)
      if (refusal) throw refusal
      return {}
    }
    this.store = this.#failing(this.#vault.store)
    const operations = new OperationStore(this.store)
    this.runner = new OperationRunner({
      withChecks: ({ steps }: { steps: unknown }) => steps,
      clock: this.clock,
      log: silentLogger,
      store: operations,
      recovery: { number: this.recoveries },
      holds: { release: async () => {} },
      reconciler: { onChange: () => () => {}, requestPass() {}, hasHeardFromNodes: () => true },
      describe: () => undefined,
    } as never)
    this.upgrades = new ClusterUpgrades(
      {
        clock: this.clock,
        random: new SimulatedRandom(++this.#starts),
        log: silentLogger,
        identity: COORDINATOR,
        store: this.store,
        beginOperation: (...operation) => this.runner.begin(...operation),
        membership: this.members,
        calls: { call } as Caller,
        deployments: () => this.deployments as never,
        artifacts: { get: (asked) => (asked === digest ? this.#facts() : undefined) },
      },
      { softwareVersion: '4.0.0' },
    )
    this.runner.register(this.upgrades.handlers)
    await operations.load()
    await this.upgrades.service.initialize?.({} as never)
    await this.upgrades.start()
    this.runner.start()
    await this.clock.run(0)
    return this
  }

  async stop(): Promise<void> {
    await this.upgrades.stop()
    await this.runner.stop()
    await this.#vault?.stop()
  }

  /** Returns each operation's state and message, followed by the states of its steps. */
  operations(): (string | undefined)[][] {
    return this.runner.list().map(({ state, message, steps }) => [state, message, ...steps.map((step) => step.state)])
  }

  #failing(store: ControlStore): ControlStore {
    return new Proxy(store, {
      get: (target, name) => {
        if (name === 'transact' && this.storeFailure) return () => Promise.reject(this.storeFailure as Error)
        const found: unknown = Reflect.get(target, name, target)
        return typeof found === 'function' ? (found as () => void).bind(target) : found
      },
    })
  }

  #facts(): ArtifactFacts {
    return { service: 'p2p-core', version: '4.0.1', kind: this.kind } as ArtifactFacts
  }

  begin(request: object = {}, caller: Principal = ADMIN): Promise<unknown> {
    const params = { digest, version: '4.0.1', batch: 2, force: false, ...request }
    return callMethod(this.upgrades.service, 'begin', params, caller)
  }

  async report(node: string, state: string, reason?: string): Promise<void> {
    const key = this.orders.findLast((order) => order.node === node)?.upgrade ?? ''
    const params = { node_id: node, version: '4.0.0', upgrade: { key, state, ...(reason && { reason }) } }
    const caller: Principal = { kind: 'node', nodeId: node, role: 'worker', service: 'program' }
    await callMethod(this.upgrades.service, 'report', params, caller)
    await this.clock.run(0)
  }

  async status(): Promise<RolloutStatus> {
    return (await callMethod(this.upgrades.service, 'get_upgrade', {}, ADMIN)) as RolloutStatus
  }

  asked(): string[] {
    return this.orders.map(({ node }) => node)
  }

  async states(): Promise<string[]> {
    const status = (await this.status()) as unknown as { nodes: { node_id: string; state: string }[] }
    return status.nodes.map(({ node_id: id, state }) => `${id} ${state}`)
  }
}

suite('an upgrade of a node with a running job', () => {
  const backup = { deployment: { service: 'backup' }, job: { runs: [{ nodeId: 'w1', state: 'running' }] } }

  test("names the job and waits for it beyond the node's upgrade deadline", async (t) => {
    const c = await new Coordinator().start(t)
    c.deployments = [backup]
    await c.begin()
    await c.clock.run(HOUR_MS / 2)
    assert.deepEqual([c.asked(), (await c.status()).nodes[0]?.reason], [[], 'job backup is still running'])
    c.deployments = []
    await c.clock.runUntil(() => c.orders.length > 0, HOUR_MS)
    assert.deepEqual(c.asked(), ['w1'])
  })

  test('fails after an hour without killing the job, and does not wait with interrupt', async (t) => {
    const c = await new Coordinator().start(t)
    c.deployments = [{ ...backup, commandsOn: ['w1'] }]
    await c.begin()
    await c.clock.run(2 * HOUR_MS)
    assert.match((await c.status()).reason ?? '', /^w1: job backup, a p2p exec command for backup is still running/)
    assert.deepEqual(c.asked(), [])
    await c.begin({ interrupt: true })
    assert.deepEqual(c.asked(), ['w1'])
  })
})

suite('an upgrade of the cluster', () => {
  test('starts the next wave once every node in the previous wave reports healthy', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.clock.runUntil(() => c.orders.length > 0, HOUR_MS)
    assert.deepEqual(c.asked(), ['w1'])
    await c.report('w1', 'watching')
    await c.report('w1', 'done')
    assert.deepEqual(c.asked(), ['w1', 'w2', 'w3'])
    await c.report('w3', 'done')
    assert.equal(c.asked().length, 3)
    await c.report('w2', 'done')
    assert.deepEqual(c.asked().at(-1), 'c1')
    assert.equal(c.upgrades.artifactInUse(), digest)
    await c.report('c1', 'done')
    assert.equal((await c.status()).state, 'succeeded')
    assert.equal(c.upgrades.artifactInUse(), undefined)
  })

  test('fails at the first node that rolls back, with the node and the reason', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.report('w1', 'returned', 'exited with code 1')
    const { state, reason } = await c.status()
    assert.deepEqual([state, reason, c.asked()], ['failed', 'w1: exited with code 1', ['w1']])
  })

  test('fails if a node refuses, and retries an unreachable node until its deadline', async (t) => {
    const refusing = await new Coordinator().start(t)
    refusing.refusals.set('w1', new DeployError('P2P_DEPLOY_REFUSED', 'on Windows not'))
    await refusing.begin()
    await refusing.clock.run(1_000)
    assert.match((await refusing.status()).reason ?? '', /w1: on Windows not/)

    const away = await new Coordinator().start(t)
    away.refusals.set('w1', new RpcError('P2P_RPC_NO_INSTANCE', 'not there'))
    await away.begin()
    await away.clock.runUntil(() => away.orders.length > 3, HOUR_MS)
    assert.equal((await away.status()).state, 'running')
    await away.clock.run(HOUR_MS)
    assert.match((await away.status()).reason ?? '', /w1: it did not report healthy within 10 min/)
  })

  test('waits for a node as long as it reports that its download is making progress', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.clock.runUntil(() => c.orders.length > 0, HOUR_MS)
    for (let i = 0; i < 12; i++) {
      await c.report('w1', 'fetching')
      await c.clock.run(HOUR_MS / 12)
    }
    assert.equal((await c.status()).state, 'running')
    await c.clock.run(HOUR_MS)
    assert.equal((await c.status()).state, 'failed')
  })

  test("fails at a node's deadline even if storing that fails at first", async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.clock.runUntil(() => c.orders.length > 0, HOUR_MS)
    await c.report('w1', 'fetching')
    c.storeFailure = new Error('the disk is full')
    await c.clock.run(HOUR_MS / 2)
    assert.equal((await c.status()).state, 'running')
    c.storeFailure = undefined
    await c.clock.run(HOUR_MS / 2)
    assert.match((await c.status()).reason ?? '', /w1: it did not report healthy within 10 min/)
  })

  test('resumes after the coordinator is restarted or killed', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.report('w1', 'done')
    await c.clock.run(1_000)
    assert.deepEqual(await c.states(), ['w1 done', 'w2 fetching', 'w3 fetching', 'c1 waiting'])
    await c.stop()
    await c.start()
    assert.deepEqual(await c.states(), ['w1 done', 'w2 fetching', 'w3 fetching', 'c1 waiting'])
    await c.report('w2', 'done')
    // A node that lost the request by restarting during the fetch is sent it again.
    const before = c.orders.length
    const forgetful: Principal = { kind: 'node', nodeId: 'w3', role: 'worker', service: 'program' }
    await callMethod(c.upgrades.service, 'report', { node_id: 'w3', version: '4.0.0' }, forgetful)
    await c.clock.run(0)
    assert.deepEqual(c.asked().slice(before), ['w3'])
    assert.equal(new Set(c.orders.map(({ upgrade }) => upgrade)).size, 1, 'one upgrade, one key')
    await c.report('w3', 'done')
    await c.report('c1', 'done')
    assert.equal((await c.status()).state, 'succeeded')
  })

  test('can be followed until it finishes', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin({ nodes: ['w1'] })
    const states: string[] = []
    const follow = c.upgrades.service.methods['follow'] as unknown as {
      handler(params: object, call: object): AsyncIterable<{ state: string }>
    }
    const following = (async () => {
      for await (const { state } of follow.handler({}, { signal: new AbortController().signal })) states.push(state)
    })()
    await c.report('w1', 'watching')
    await c.report('w1', 'done')
    await following
    assert.equal(states.at(-1), 'succeeded')
  })

  test('is rejected during another upgrade, for other bundles and for unauthorised callers', async (t) => {
    const c = await new Coordinator().start(t)
    await assert.rejects(c.begin({ digest: 'c'.repeat(64) }), { code: 'P2P_DEPLOY_ARTIFACT_UNKNOWN' })
    await assert.rejects(c.begin({ version: '4.0.2' }), { code: 'P2P_DEPLOY_INVALID' })
    c.kind = 'exec'
    await assert.rejects(c.begin(), { code: 'P2P_DEPLOY_INVALID' })
    c.kind = 'program'
    await assert.rejects(c.begin({ nodes: ['w9'] }), { code: 'P2P_DEPLOY_REFUSED' })
    const node: Principal = { kind: 'node', nodeId: 'w1', role: 'worker' }
    await assert.rejects(c.begin({}, node), { code: 'P2P_RPC_ACCESS_DENIED' })
    await c.begin()
    await assert.rejects(c.begin(), { code: 'P2P_DEPLOY_BUSY' })
    const other: Principal = { kind: 'node', nodeId: 'w2', role: 'worker', service: 'program' }
    const forged = callMethod(c.upgrades.service, 'report', { node_id: 'w1', version: '4.0.1' }, other)
    await assert.rejects(forged, { code: 'P2P_RPC_ACCESS_DENIED' })
  })
})

suite('the operation of an upgrade', () => {
  test('has a step for each node, and says which one failed', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.report('w1', 'done')
    await c.report('w2', 'returned', 'exited with code 1')
    assert.deepEqual(c.operations(), [['running', undefined, 'succeeded', 'failed', 'running', 'skipped']])
    await c.report('w3', 'done')
    const message = 'Nodes upgraded to 4.0.1: 2 of 4. w2: exited with code 1'
    assert.deepEqual(c.operations(), [['failed', message, 'succeeded', 'failed', 'succeeded', 'skipped']])
  })

  test('waits for the node that is switching when it is cancelled, and asks no other', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.report('w1', 'starting')
    await c.runner.cancel(1, { by: 'person:ada', mayRestorePrivileges: true, isForced: false })
    await c.clock.run(60_000)
    await assert.rejects(c.begin(), { code: 'P2P_DEPLOY_BUSY' })
    await c.report('w1', 'done')
    const { state, reason } = await c.status()
    assert.deepEqual([state, reason, c.asked()], ['failed', 'cancelled by ada', ['w1']])
    assert.equal(c.runner.get(1)?.message, 'Cancelled by ada. Nodes upgraded to 4.0.1: 1 of 4')
    await c.begin()
  })

  test('ends the upgrade if the state was restored from a backup', async (t) => {
    const c = await new Coordinator().start(t)
    await c.begin()
    await c.stop()
    c.recoveries++
    await c.start()
    await c.clock.run(60_000)
    assert.equal((await c.status()).reason, "the coordinator's state was restored from a backup")
  })
})
