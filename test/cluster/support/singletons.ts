import { RpcError } from '../../../src/base/errors.ts'
import type { NodeId, NodeIdentity } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { Clock } from '../../../src/base/time.ts'
import type { DeployRequest } from '../../../src/deploy/contract/deployment.ts'
import { createDeployCoordinator, type DeployCoordinator } from '../../../src/node/coordinator/deploy-coordinator.ts'
import { DeployAgent } from '../../../src/deploy/index.ts'
import { agentFeatures } from '../../../src/node/services/agent-features.ts'
import { createServiceData } from '../../../src/data/index.ts'
import { systemFiles } from '../../../src/platform/index.ts'
import type { ServiceSpec } from '../../../src/runtime/index.ts'
import type { Caller, Manifest, ServiceDefinition } from '../../../src/service/index.ts'
import { createRecovery } from '../../../src/storage/index.ts'
import {
  createSimulatedCluster,
  type SimulatedCluster,
  simulatedSigner,
  simulatedVerifier,
} from '../../../src/testing/index.ts'
import { callMethod } from '../../unit/deploy/agent/node.ts'
import { StubArtifacts } from '../../unit/deploy/agent/stub-artifacts.ts'
import { StubHost } from '../../unit/deploy/agent/stub-host.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { NO_HOSTS } from './no-hosts.ts'

export const SERVICE = 'mailer'
const VERSIONS = ['1.0.0', '1.0.1']
/** Time that a process takes to exit. */
const EXIT_MS = 2_000

/** A runner whose processes take time to exit, and outlast a frozen node until the lease's watchdog kills them. */
class SlowRunner extends StubHost {
  readonly #clock: Clock
  /** Whether the watchdog has killed the current process. */
  isKilled = false

  constructor(clock: Clock) {
    super()
    this.#clock = clock
  }

  override async deploy(spec: ServiceSpec): Promise<void> {
    if (spec.lease && !spec.lease.isHeld()) throw new Error('this node does not hold the singleton lease')
    this.isKilled = false
    await super.deploy(spec)
  }

  override async remove(name: string): Promise<void> {
    if (this.specs.has(name)) {
      this.happens(name, 'stopping')
      await new Promise<void>((resolve) => this.#clock.after(EXIT_MS, resolve))
    }
    await super.remove(name)
  }
}

interface Machine {
  store: MemoryStore
  /** Speed of the machine's clocks, relative to true time. */
  rate: number
  runner?: SlowRunner
  services: readonly ServiceDefinition[]
}

/** The production gossip, orchestrator and agents on simulated machines whose clocks drift. `n0` is the coordinator. */
export class SingletonCluster {
  readonly sim: SimulatedCluster
  coordinator: DeployCoordinator | undefined
  /** The first moment at which two copies ran, if any. */
  overlap: string | undefined
  /** Simulates a missing watchdog. */
  hasWatchdog = true
  readonly #machines = new Map<NodeId, Machine>()
  readonly #manifest: Manifest

  /** @param options.drift maximum deviation of each clock's rate */
  constructor({
    seed,
    nodes,
    drift = 0.05,
    manifest = { singleton: true },
  }: { seed: number; nodes: number; drift?: number; manifest?: Manifest }) {
    this.sim = createSimulatedCluster({ nodes, seed })
    this.#manifest = manifest
    for (const nodeId of this.sim.nodeIds) {
      const rate = 1 + (this.sim.random.float() < 0.5 ? -drift : drift)
      this.#machines.set(nodeId, { store: new MemoryStore(), rate, services: [] })
    }
  }

  /** Starts all nodes and deploys the service. */
  async start(request: Partial<DeployRequest> = {}): Promise<this> {
    for (const nodeId of this.sim.nodeIds) await this.boot(nodeId)
    this.sim.clock.every(100, () => {
      const copies = this.copies()
      if (copies.length > 1) this.overlap ??= `${copies.join(' and ')} at ${this.sim.clock.nowMs()} ms`
    })
    await this.sim.run(40_000)
    await this.deploy(0, { placement: { labels: { role: 'worker' } }, ...request })
    await this.sim.run(10_000)
    return this
  }

  async deploy(version: number, request: Partial<DeployRequest> = {}): Promise<void> {
    const artifact = VERSIONS[version] as string
    await this.coordinator?.orchestrator.deploy({ service: SERVICE, artifact, force: true, ...request }, 'person:ada')
  }

  /** Returns the nodes on which a process of the service exists. */
  copies(): NodeId[] {
    return [...this.#machines].flatMap(([nodeId, { runner, rate }]) => {
      const { state } = this.sim.network.nodeOf(nodeId).host
      const spec = runner?.specs.get(SERVICE)
      if (!runner || !spec || state === 'killed' || state === 'silent') return []
      const isOverdue = this.sim.clock.nowMs() * rate >= (spec.lease?.killAtMs() ?? Number.POSITIVE_INFINITY)
      runner.isKilled ||= this.hasWatchdog && isOverdue
      return runner.isKilled ? [] : [nodeId]
    })
  }

  runner(nodeId: NodeId): StubHost {
    return this.#machine(nodeId).runner as StubHost
  }

  /** Takes a backup of the coordinator. @returns a function that restores it */
  backUp(): () => Promise<void> {
    const machine = this.#machine('n0')
    const backup = machine.store.copy()
    return async () => {
      this.crash('n0')
      machine.store = backup.copy()
      const recovery = createRecovery({ store: machine.store, clock: this.sim.clock, log: silentLogger })
      await recovery.start(new AbortController().signal)
      await recovery.end()
      await recovery.begin()
      await this.boot('n0')
    }
  }

  crash(nodeId: NodeId): void {
    this.sim.crash(nodeId)
    const machine = this.#machine(nodeId)
    // Work that the old process still has in progress must not reach the disk.
    machine.store = machine.store.copy()
    machine.services = []
    delete machine.runner
    if (nodeId === 'n0') this.coordinator = undefined
  }

  async boot(nodeId: NodeId): Promise<void> {
    this.sim.boot(nodeId)
    const machine = this.#machine(nodeId)
    const { store, rate } = machine
    const { identity, host } = this.sim.network.nodeOf(nodeId)
    const own = host.clock()
    const clock: Clock = {
      nowMs: () => own.nowMs() * rate,
      wallMs: () => own.wallMs(),
      after: (delayMs, fn) => own.after(delayMs / rate, fn),
      every: (periodMs, fn) => own.every(periodMs / rate, fn),
    }
    const { signal } = new AbortController()
    const common = {
      clock,
      store,
      random: this.sim.random,
      log: silentLogger,
      membership: this.sim.gossip(nodeId),
      verifier: simulatedVerifier,
      calls: this.#callsOf(identity, own),
    }
    const options = { identity, softwareVersion: '3.0.0', versionsKept: 3 }
    const recovery = createRecovery(common)
    await recovery.start(signal)
    const artifacts = new StubArtifacts()
    artifacts.kind = 'exec'
    for (const version of VERSIONS) artifacts.manifests.set(version, this.#manifest)
    machine.runner = new SlowRunner(clock)
    const agent = new DeployAgent(
      {
        ...common,
        host: machine.runner,
        artifacts,
        // Real disk I/O would make a run depend on more than its seed.
        data: Object.assign(createServiceData({ files: systemFiles }, { directoryOf: () => '' }), {
          recoverImport: async () => {},
        }),
        installation: async () => 'as ever',
        features: agentFeatures(),
        uptimeMs: () => clock.nowMs(),
        recoveryNumber: () => recovery.number,
      },
      options,
    )
    const bundles = {
      get: (digest: string) =>
        ({ digest, service: SERVICE, version: digest, kind: 'exec', manifest: this.#manifest }) as never,
      describe: async () => ({ methods: [] }),
      discard: async () => {},
      keepOnly: async () => {},
    }
    const needs = {
      ...common,
      recovery,
      signer: simulatedSigner(identity),
      artifacts: bundles,
      isReserved: () => false,
    }
    const coordinator = nodeId === 'n0' ? createDeployCoordinator(needs, options) : undefined
    const services = [agent.service, ...(coordinator?.services ?? [])]
    for (const service of services) await service.initialize?.({} as never)
    machine.services = services
    this.coordinator = coordinator ?? this.coordinator
    await coordinator?.start(signal)
    coordinator?.startOperations(NO_HOSTS)
    await agent.start()
  }

  /** Carries calls over the simulated links. A request and its response are each delayed, and each can be lost. */
  #callsOf({ nodeId: from }: NodeIdentity, clock: Clock): Caller {
    const { network, random } = this.sim
    const { life } = network.nodeOf(from).host
    const travel = (a: NodeId, b: NodeId, lifeOfB: number, arrive: () => void): void => {
      if (!network.carries(a, b)) return
      const delayMs = random.float() < 0.02 ? random.float() * 8_000 : network.delayMs()
      this.sim.clock.after(delayMs, () => network.nodeOf(b).host.run(lifeOfB, arrive))
    }
    return {
      call: (method, params, { caller }, target) =>
        new Promise((resolve, reject) => {
          const to = target === 'coordinator' ? 'n0' : (target as NodeId)
          const [name, action] = method.split('/') as [string, string]
          const timeout = clock.after(10_000, () => reject(new RpcError('P2P_RPC_NO_INSTANCE', `${to} is not reached`)))
          const sent = JSON.stringify(params)
          const handle = async (): Promise<unknown> => {
            const service = this.#machine(to).services.find((each) => each.name === name)
            const checked = await service?.methods[action]?.params?.['~standard'].validate(JSON.parse(sent))
            if (!service || !checked || checked.issues) throw new RpcError('P2P_RPC_NO_INSTANCE', `${method} failed`)
            return callMethod(service, action, checked.value as object, caller)
          }
          if (network.nodeOf(from).host.life !== life) return
          travel(from, to, network.nodeOf(to).host.life, () => {
            const answer = handle()
            const respond = (): void =>
              travel(to, from, life, () => {
                timeout.cancel()
                resolve(answer)
              })
            answer.then(respond, respond)
          })
        }),
    }
  }

  #machine(nodeId: NodeId): Machine {
    return this.#machines.get(nodeId) as Machine
  }
}
