import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { Listeners } from '../../../../src/base/async/listeners.ts'
import type { NodeId, NodeIdentity, Principal } from '../../../../src/base/cluster/identity.ts'
import { RpcError } from '../../../../src/base/errors.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { isOnline, type Member } from '../../../../src/base/cluster/member.ts'
import type { ServiceKind } from '../../../../src/base/services/service-name.ts'
import type { HostRouter, RoutedHost } from '../../../../src/deploy/contract/host-steps.ts'
import type { TaskCounts } from '../../../../src/deploy/coordinator/scopes/waiting-tasks.ts'
import { createDeployCoordinator, type DeployCoordinator } from '../../../../src/node/coordinator/deploy-coordinator.ts'
import type { OrchestratorArtifacts } from '../../../../src/deploy/coordinator/index.ts'
import { DeployAgent } from '../../../../src/deploy/index.ts'
import { agentFeatures } from '../../../../src/node/services/agent-features.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import type { Orchestrator } from '../../../../src/deploy/contract/orchestrator.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { WrittenData } from '../../../../src/runtime/contract/written-data.ts'
import type { Caller, Manifest, ServiceContract } from '../../../../src/service/index.ts'
import { createRecovery, type Vault } from '../../../../src/storage/index.ts'
import type { TaskHoldings } from '../../../../src/tasks/contract/task-holdings.ts'
import { isStream } from '../../../../src/rpc/index.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'
import { SimulatedHost } from '../../../../src/testing/simulated-host.ts'
import { simulatedSigner, simulatedVerifier } from '../../../../src/testing/simulated-signature.ts'
import { callMethod } from '../agent/node.ts'
import { StubArtifacts } from '../agent/stub-artifacts.ts'
import { StubHost } from '../agent/stub-host.ts'
import { serviceRecord, StubMembers } from '../members.ts'
import { openVault, type World, world } from '../../storage/support.ts'

type OpenVault = Vault & { stop(): Promise<void> }

interface Worker {
  identity: NodeIdentity
  world: World
  artifacts: StubArtifacts
  host: StubHost
  agent: DeployAgent | undefined
  vault: OpenVault
  startedAtMs: number
}

/** Describes a test bundle in `uploaded`. */
export interface Uploaded {
  service: string
  version: string
  manifest: Manifest
  /** Defaults to `process`, a TypeScript service. */
  kind?: ServiceKind
  /** Why the methods cannot be read from the bundle's code. */
  unreadable?: string
  methods?: { name: string; isPublic: boolean; params?: object; result?: object }[]
  /** The contract that loading the bundle's code returns. */
  contract?: (config: Readonly<Record<string, unknown>>) => ServiceContract
}

/** Number of versions per service that the coordinator retains. */
export const VERSIONS_KEPT = 3
const DEAD_AFTER_MS = 6_000
/** Iterations of the event loop in which calls between the nodes come to an end. */
const ITERATIONS_TO_SETTLE = 40
/** A child process that is not the first in line waits for a real timer before it starts. */
const PROCESS_OR_ITS_TURN = /^(ProcessWrap|Timeout)/

/** A coordinator and workers on one simulated clock, each with its own vault. Calls between them are plain function calls. */
export class Cluster {
  readonly zones: NonNullable<HostRouter['zones']> = {
    zoneUsing: () => undefined,
    withdrawalOf: () => undefined,
    visitorsWithout: () => [],
  }
  readonly #otherProcesses = countOf(PROCESS_OR_ITS_TURN)
  readonly clock = new SimulatedClock()
  /** The coordinator's machine, with its own wall clock. */
  readonly machine = new SimulatedHost(this.clock)
  readonly members: StubMembers
  readonly world = world()
  readonly workers = new Map<NodeId, Worker>()
  readonly uploaded = new Map<string, Uploaded>()
  /** The digests that the coordinator was last asked to retain. */
  kept: ReadonlySet<string> | undefined
  /** Number of times each node's machine was reinstalled. */
  readonly #setUps = new Map<NodeId, number>()
  /** Why each node's container engine does not respond. */
  readonly engineProblems = new Map<NodeId, string>()
  /** The routed hosts, which outlive the coordinator. */
  readonly hosts = new Map<string, RoutedHost>()
  /** The secrets that the coordinator's configuration names, with their uses. */
  readonly configuredSecrets = new Map<string, string>()
  #withDeployers: ReadonlySet<string> = new Set()
  readonly #deployerListeners = new Listeners()
  /** Unreachable nodes. */
  readonly cut = new Set<NodeId>()
  readonly #silent = new Set<NodeId>()
  /** Awaited before each call between nodes. */
  onCall: (method: string, to: NodeId) => Promise<void> = async () => {}
  /** Copies a bundle to a standby. */
  replicate: (digest: string) => Promise<void> = async () => {}
  /** Carries a stream from one node to another. */
  onStream: (items: AsyncIterable<unknown>, from: NodeId, to: NodeId) => AsyncIterable<unknown> = (items) => items
  /** Stands in for restic, which simulated nodes do not have. */
  backupTask: ((nodeId: NodeId, task: unknown) => AsyncIterable<unknown>) | undefined
  /** Stands in for the data that services have written outside their volumes. Set it before the workers start. */
  writtenOn: ((nodeId: NodeId) => WrittenData[]) | undefined
  /** Stands in for the tasks of the nodes. Set it before the coordinator starts. */
  tasks: TaskCounts | undefined
  /** Called for each new service runner. */
  onHost: (nodeId: NodeId, host: StubHost) => void = () => {}
  /** Stands in for the tasks that the nodes report. Set it before the coordinator starts. */
  holdings: Map<NodeId, TaskHoldings> | undefined
  readonly revoked = new Set<NodeId>()
  /** Whether workers look for unused data on the real disk. Set it before they start. */
  scansDisks = false
  coordinator: DeployCoordinator | undefined
  vault!: OpenVault
  #coordinatorStarts = 0
  #disk: string | undefined

  constructor() {
    this.members = new StubMembers('c1', () => this.machine.clock().wallMs())
  }

  get orchestrator(): Orchestrator {
    if (!this.coordinator) throw new Error('the coordinator is not running')
    return this.coordinator.orchestrator
  }

  async startCoordinator(): Promise<void> {
    this.machine.boot()
    const clock = this.machine.clock()
    this.vault = await openVault({ needs: { ...this.world.needs, clock } })
    const recovery = createRecovery({ store: this.vault.store, clock, log: silentLogger })
    await recovery.start(new AbortController().signal)
    const identity: NodeIdentity = { cluster: 'test', role: 'coordinator', nodeId: 'c1' }
    this.coordinator = createDeployCoordinator(
      {
        clock,
        random: this.world.random,
        log: silentLogger,
        store: this.vault.store,
        signer: simulatedSigner(identity),
        verifier: simulatedVerifier,
        recovery,
        membership: this.members,
        calls: this.#callsOf(identity),
        artifacts: this.#artifacts(),
        ...(this.tasks && { tasks: { ...this.tasks, held: () => [], knowsHoldings: () => true } }),
        repack: async (bundle, change) => {
          const uploaded = this.uploaded.get(bundle) as Uploaded
          this.uploaded.set(`${bundle}-repacked`, { ...uploaded, manifest: change(uploaded.manifest) })
          return `${bundle}-repacked`
        },
        ...(this.holdings && { holdingsOf: (nodeId) => this.holdings?.get(nodeId) }),
        isRevoked: (nodeId) => this.revoked.has(nodeId),
        isReserved: (name) => name === 'system',
        configuredUseOf: (name) => this.configuredSecrets.get(name),
        deployers: {
          projects: () => this.#withDeployers,
          onChange: (listener) => this.#deployerListeners.add(listener),
        },
      },
      { identity, softwareVersion: '3.0.0', versionsKept: VERSIONS_KEPT },
    )
    for (const service of this.coordinator.services) await service.initialize?.({} as never)
    await this.coordinator.start(new AbortController().signal)
    this.coordinator.startOperations({ ...this.#router(), zones: this.zones })
    this.members.set('c1', 'coordinator', { startedAtMs: ++this.#coordinatorStarts })
    await this.settled()
  }

  /** Sets the projects that have a member. */
  setDeployers(projects: Iterable<string>): void {
    this.#withDeployers = new Set(projects)
    this.#deployerListeners.emit()
  }

  async killCoordinator(): Promise<void> {
    const { coordinator } = this
    this.coordinator = undefined
    await coordinator?.stop()
    await this.vault.stop()
    this.members.set('c1', 'coordinator', { status: 'dead' })
    await this.settled()
  }

  /** Cuts the coordinator's power during any pending disk operation, then restarts it. */
  async loseCoordinatorsPower(): Promise<void> {
    const { coordinator } = this
    this.coordinator = undefined
    this.world.disk.cutPowerAfter(0)
    await coordinator?.stop()
    await this.vault.stop().catch(() => {})
    this.world.disk.restart()
    this.members.set('c1', 'coordinator', { status: 'dead' })
    await this.startCoordinator()
  }

  async startWorker(nodeId: NodeId, labels: Record<string, string> = {}): Promise<Worker> {
    const before = this.workers.get(nodeId)
    const identity: NodeIdentity = { cluster: 'test', role: 'worker', nodeId }
    const parts = before ?? { identity, world: world(this.workers.size + 2), artifacts: new StubArtifacts() }
    const vault = await openVault({ needs: { ...parts.world.needs, clock: this.clock } })
    const startedAtMs = (before?.startedAtMs ?? 0) + 1
    const host = new StubHost()
    const worker: Worker = { ...parts, host, vault, agent: undefined, startedAtMs }
    this.workers.set(nodeId, worker)
    this.onHost(nodeId, host)
    this.members.set(nodeId, 'worker', { startedAtMs, labels })
    parts.artifacts.manifestOf = (digest) => {
      const { managedDatabase, managedBucket } = this.uploaded.get(digest)?.manifest ?? {}
      if (managedBucket) return { managedBucket }
      return managedDatabase ? { managedDatabase } : {}
    }
    worker.agent = new DeployAgent(
      {
        clock: this.clock,
        random: parts.world.random,
        log: silentLogger,
        store: vault.store,
        host,
        artifacts: parts.artifacts,
        verifier: simulatedVerifier,
        membership: this.#viewOf(nodeId),
        calls: this.#callsOf(identity),
        data: createServiceData(
          { files: systemFiles },
          {
            directoryOf: (name) => this.dataOf(nodeId, name),
            ...(this.scansDisks && { root: join(this.dataOf(nodeId, 'any'), '../..') }),
          },
        ),
        engine: { problem: async () => this.engineProblems.get(nodeId) },
        ...(this.writtenOn && { writes: stubWrites(this.writtenOn(nodeId)) }),
        features: agentFeatures(),
        uptimeMs: () => this.clock.nowMs(),
        recoveryNumber: () => 0,
        installation: async () => `installation ${this.#setUps.get(nodeId) ?? 0}`,
      },
      { identity, softwareVersion: '3.0.0' },
    )
    await worker.agent.service.initialize?.({} as never)
    await worker.agent.start()
    // Simulates gossip about which services run where.
    host.onChange(() => {
      if (this.#silent.has(nodeId)) return
      const up = host.states().filter(({ instances }) => instances.some(({ state }) => state === 'running'))
      this.members.set(nodeId, 'worker', { startedAtMs, labels, services: up.map(({ name }) => serviceRecord(name)) })
    })
    await this.settled()
    return worker
  }

  /** Wipes the machine's disk and rejoins it under its old name. */
  async reinstall(nodeId: NodeId): Promise<void> {
    await this.killWorker(nodeId)
    if (this.#disk !== undefined) rmSync(join(this.#disk, nodeId), { recursive: true, force: true })
    const { startedAtMs, identity } = this.#worker(nodeId)
    const empty = { host: new StubHost(), agent: undefined, artifacts: new StubArtifacts() }
    const own = world(this.workers.size + 2)
    this.workers.set(nodeId, { ...this.#worker(nodeId), ...empty, identity, world: own, startedAtMs })
    this.#setUps.set(nodeId, (this.#setUps.get(nodeId) ?? 0) + 1)
    await this.startWorker(nodeId)
  }

  /** Restarts the machine under a new name with the same disk. */
  async renameWorker(nodeId: NodeId, name: NodeId): Promise<void> {
    await this.killWorker(nodeId)
    const worker = this.#worker(nodeId)
    this.workers.set(name, { ...worker, identity: { ...worker.identity, nodeId: name } })
    await this.startWorker(name)
  }

  async killWorker(nodeId: NodeId): Promise<void> {
    const worker = this.#worker(nodeId)
    const { agent } = worker
    worker.agent = undefined
    await agent?.stop()
    await worker.vault.stop()
    this.members.set(nodeId, 'worker', { status: 'dead', startedAtMs: worker.startedAtMs })
    await this.settled()
  }

  /** Cuts a node off for good while it keeps running. Calls hang until gossip has declared it dead. */
  dropPackets(nodeId: NodeId): void {
    this.cut.add(nodeId)
    this.#silent.add(nodeId)
    const { role, labels, services } = (this.members.get(nodeId) as Member).record
    this.clock.after(2_000, () => this.members.set(nodeId, role, { status: 'suspect', labels, services }))
    this.clock.after(DEAD_AFTER_MS, () => this.members.set(nodeId, role, { status: 'dead', labels, services }))
  }

  host(nodeId: NodeId): StubHost {
    return this.#worker(nodeId).host
  }

  agent(nodeId: NodeId): DeployAgent {
    const { agent } = this.#worker(nodeId)
    if (!agent) throw new Error(`${nodeId} is not running`)
    return agent
  }

  /** Returns a service's data directory on the real disk. */
  dataOf(nodeId: NodeId, service: string): string {
    this.#disk ??= mkdtempSync(join(tmpdir(), 'p2p-data-'))
    return join(this.#disk, nodeId, service, 'data')
  }

  /** Instances and version of a service by node: `{ w1: '2 × 1.0.0' }`. */
  running(service: string): Record<string, string> {
    const found: Record<string, string> = {}
    for (const [nodeId, { host, agent }] of this.workers) {
      const spec = agent && host.specs.get(service)
      if (spec) found[nodeId] = `${spec.instances} × ${spec.version}`
    }
    return found
  }

  /** Adds a deployable bundle. @returns its digest */
  upload(service: string, version: string, facts: Partial<Uploaded> = {}): string {
    const digest = `${service}-${version}`
    this.uploaded.set(digest, { service, version, manifest: {}, ...facts })
    return digest
  }

  /** Advances simulated time. */
  async pass(ms: number): Promise<void> {
    await this.clock.run(ms)
    // Real disk I/O must take no simulated time. Otherwise a slow disk would look like a stalled move.
    // One idle iteration proves nothing, because there are some just before and after a child process.
    let idleIterations = 0
    while (idleIterations < ITERATIONS_TO_SETTLE) {
      await this.clock.run(0)
      idleIterations = this.#isDiskBusy() ? 0 : idleIterations + 1
    }
  }

  #isDiskBusy(): boolean {
    return countOf(/^(FSReq|CloseReq|FileHandle)/) > 0 || countOf(PROCESS_OR_ITS_TURN) > this.#otherProcesses
  }

  /** Advances time until a request has its response, such as a change that waits for its turn. */
  async awaited<T>(request: Promise<T>): Promise<T> {
    const outcome = Promise.allSettled([request]).then(() => true)
    while (!(await Promise.race([outcome, this.settled()]))) await this.pass(500)
    return request
  }

  /** Advances time until the rollout finishes. @returns its final state */
  async ended(service: string): Promise<string> {
    for (let i = 0; i < 200; i++) {
      const { rollout } = this.orchestrator.get(service)
      if (rollout && rollout.state !== 'running') return rollout.state
      await this.pass(1_000)
    }
    throw new Error(`the rollout of ${service} never finished: ${JSON.stringify(this.orchestrator.get(service))}`)
  }

  async settled(): Promise<void> {
    for (let i = 0; i < ITERATIONS_TO_SETTLE; i++) await this.clock.run(0)
  }

  async stop(): Promise<void> {
    for (const [nodeId, { agent }] of this.workers) if (agent) await this.killWorker(nodeId)
    if (this.coordinator) await this.killCoordinator()
    if (this.#disk !== undefined) rmSync(this.#disk, { recursive: true })
  }

  /** Calls a coordinator method as the given caller. */
  async call(method: string, params: object, caller: Principal): Promise<unknown> {
    const result = await this.#dispatch('c1', method, params, caller)
    await this.settled()
    return result
  }

  #callsOf({ nodeId, role }: NodeIdentity): Caller {
    return {
      call: async (method, params, context, target) => {
        const { caller } = context
        if (caller.kind === 'node' && (caller.nodeId !== nodeId || caller.role !== role)) throw new Error('a lie')
        const to = target === 'coordinator' ? 'c1' : (target as NodeId)
        await this.onCall(method, to)
        if ([nodeId, to].some((each) => this.#silent.has(each) && isOnline(this.members.get(each))))
          await new Promise<void>((resolve) => this.clock.after(DEAD_AFTER_MS, resolve))
        if (this.cut.has(nodeId) || this.cut.has(to)) throw new RpcError('P2P_RPC_NO_INSTANCE', `${to} is not reached`)
        // Round-trip through JSON, as the network would.
        const sent = JSON.parse(JSON.stringify(params)) as object
        const answer = await this.#dispatch(to, method, sent, caller)
        return isStream(answer) ? this.onStream(answer, to, nodeId) : (JSON.parse(JSON.stringify(answer)) as unknown)
      },
    }
  }

  async #dispatch(nodeId: NodeId, name: string, params: object, caller: Principal): Promise<unknown> {
    const [service, method] = name.split('/') as [string, string]
    // The coordinator of this cluster runs no services, so it has nothing to erase.
    if (nodeId === 'c1' && method === 'erase_project') return {}
    if (nodeId === 'c1' && method === 'list_copies') return { copies: [] }
    const worker = this.workers.get(nodeId)
    // Simulated nodes have no tasks.
    if (method === 'erase_tasks' && (nodeId === 'c1' || worker?.agent)) return { changed: 0 }
    if (this.backupTask && (nodeId === 'c1' ? this.coordinator : worker?.agent)) {
      if (method === 'run_backup_task') return this.backupTask(nodeId, (params as { task: unknown }).task)
      if (method === 'grant_repository') return Readable.from([{ path: '/state/service-backups' }])
    }
    const services = nodeId === 'c1' ? this.coordinator?.services : worker?.agent && [worker.agent.service]
    const found = services?.find((candidate) => candidate.name === service)
    if (!found) throw new RpcError('P2P_RPC_NO_INSTANCE', `${nodeId} does not run ${name}`)
    const checked = await found.methods[method]?.params?.['~standard'].validate(params)
    if (!checked || checked.issues) throw new RpcError('P2P_RPC_INVALID_PARAMS', JSON.stringify(checked?.issues))
    return callMethod(found, method, checked.value as object, caller)
  }

  #router(): HostRouter {
    return {
      list: () => [...this.hosts.values()],
      gateways: () => [],
      onChange() {},
      find: (host) => this.hosts.get(host),
      route: async ({ host, service, login }, owners, _by, earlier) => {
        const current = this.hosts.get(host)
        if (current && !owners.includes(current.service))
          throw new RpcError('P2P_GATEWAY_HOST_TAKEN', `${host} already routes to ${current.service}`)
        this.hosts.set(host, {
          host,
          service,
          settings: { ...(current?.settings ?? earlier), ...(login && { login }) },
        })
      },
      remove: async (host) => void this.hosts.delete(host),
      deleteCertificates: async () => {},
    }
  }

  #artifacts(): OrchestratorArtifacts {
    return {
      get: (digest) => {
        const uploaded = this.uploaded.get(digest)
        if (!uploaded) return undefined
        const signed = { statement: '', signature: '', chain: '' }
        const sizes = { sizeBytes: 1, fileCount: 1, unpackedBytes: 1, storedAtMs: 0 }
        return { digest, kind: 'process', signed, ...sizes, ...uploaded } as ReturnType<OrchestratorArtifacts['get']>
      },
      describe: async ({ digest }, config) => {
        const { contract, unreadable } = this.uploaded.get(digest) ?? {}
        if (contract) return contract(config)
        throw new Error(unreadable ?? 'its code was not asked')
      },
      replicate: (digest) => this.replicate(digest),
      discard: async (digest) => void this.uploaded.delete(digest),
      keepOnly: async (digests) => {
        this.kept = digests
      },
    }
  }

  /** Every node sees the same members, with itself as `self`. */
  #viewOf(nodeId: NodeId): StubMembers {
    return new Proxy(this.members, {
      get: (members, key) => {
        if (key === 'self') return () => members.get(nodeId)
        const value = Reflect.get(members, key) as unknown
        return typeof value === 'function' ? (value as () => unknown).bind(members) : value
      },
    })
  }

  #worker(nodeId: NodeId): Worker {
    const worker = this.workers.get(nodeId)
    if (!worker) throw new Error(`no worker ${nodeId}`)
    return worker
  }
}

function stubWrites(sets: WrittenData[]): never {
  return {
    list: () => sets,
    inspect: async () => sets,
    scanServices: async () => {},
    settle: async () => {},
    onChange: () => () => {},
    room: async () => ({ availableBytes: 2 ** 30, freeBytes: 2 ** 31 }),
  } as never
}

function countOf(kind: RegExp): number {
  return process.getActiveResourcesInfo().filter((name) => kind.test(name)).length
}
