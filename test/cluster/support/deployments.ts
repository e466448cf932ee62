import type { ControlStore } from '../../../src/base/store/control-store.ts'
import { RpcError } from '../../../src/base/errors.ts'
import type { NodeId } from '../../../src/base/cluster/identity.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import type { Recovery } from '../../../src/base/cluster/recovery.ts'
import type { Clock } from '../../../src/base/time.ts'
import { createDeployCoordinator, type DeployCoordinator } from '../../../src/node/coordinator/deploy-coordinator.ts'
import { DeployAgent } from '../../../src/deploy/index.ts'
import { agentFeatures } from '../../../src/node/services/agent-features.ts'
import { createServiceData } from '../../../src/data/index.ts'
import type { Gossip } from '../../../src/network/index.ts'
import { systemFiles } from '../../../src/platform/index.ts'
import type { Caller } from '../../../src/service/index.ts'
import { callMethod } from '../../unit/deploy/agent/node.ts'
import { StubArtifacts } from '../../unit/deploy/agent/stub-artifacts.ts'
import { StubHost } from '../../unit/deploy/agent/stub-host.ts'
import type { Identity, Machine } from './machine.ts'
import { NO_HOSTS } from './no-hosts.ts'

export const SERVICE = 'shop'
const ARTIFACT = `${SERVICE}-1.0.0`

/** The parts of a running node that deployments depend on. */
export interface DeployPlace {
  machine: Machine
  store: ControlStore
  clock: Clock
  gossip: Gossip
  identity: Identity
}

/** The planner and the agents of all nodes. Services are stubs: no process is started. */
export class Deployments {
  coordinator: DeployCoordinator | undefined
  /** Keyed by machine name. */
  readonly #agents = new Map<string, { agent: DeployAgent; host: StubHost }>()
  readonly #reached: (from: string, to: NodeId) => string | undefined

  /** @param reached returns the name of the machine at the other end of the channel from a machine to a node */
  constructor(reached: (from: string, to: NodeId) => string | undefined) {
    this.#reached = reached
  }

  async startCoordinator(place: DeployPlace, recovery: Recovery): Promise<void> {
    const signed = { statement: '', signature: '', chain: '' }
    const bundle = { digest: ARTIFACT, service: SERVICE, version: '1.0.0', manifest: {}, kind: 'process', signed }
    const sizes = { sizeBytes: 1, fileCount: 1, unpackedBytes: 1, storedAtMs: 0 }
    this.coordinator = createDeployCoordinator(
      {
        ...this.#common(place),
        signer: place.identity.signer,
        verifier: place.identity.verifier,
        recovery,
        artifacts: {
          get: () => ({ ...bundle, ...sizes }) as never,
          describe: () => Promise.reject(new Error('its code was not inspected')),
          discard: async () => {},
          keepOnly: async () => {},
        },
        isReserved: () => false,
      },
      { identity: place.identity.credentials.identity(), softwareVersion: '3.0.0', versionsKept: 3 },
    )
    for (const service of this.coordinator.services) await service.initialize?.({} as never)
    await this.coordinator.start(place.machine.power.signal)
    this.coordinator.startOperations(NO_HOSTS)
  }

  async startAgent(place: DeployPlace): Promise<void> {
    const host = new StubHost()
    const agent = new DeployAgent(
      {
        ...this.#common(place),
        host,
        artifacts: new StubArtifacts(),
        verifier: place.identity.verifier,
        data: createServiceData({ files: systemFiles }, { directoryOf: () => '' }),
        features: agentFeatures(),
        uptimeMs: () => place.clock.nowMs(),
        recoveryNumber: () => 0,
        installation: async () => 'as ever',
      },
      { identity: place.identity.credentials.identity(), softwareVersion: '3.0.0' },
    )
    await agent.service.initialize?.({} as never)
    this.#agents.set(place.machine.name, { agent, host })
    await agent.start()
  }

  stop(machine: Machine): void {
    if (machine.role === 'coordinator') this.coordinator = undefined
    this.#agents.delete(machine.name)
  }

  async deploy(count: number): Promise<void> {
    const placement = { labels: { role: 'worker' } }
    await this.coordinator?.orchestrator.deploy(
      { service: SERVICE, artifact: ARTIFACT, count, placement },
      'person:ada',
    )
  }

  /** Chooses which state to keep after a restore, as a user has to. */
  async confirm(): Promise<void> {
    const { recovery } = this.coordinator ?? {}
    // This is refused until every node has reported what it runs.
    if (recovery?.pendingSinceMs !== undefined) await recovery.confirm('nodes', 'person:ada').catch(() => {})
  }

  /** Whether a rollout is in progress. */
  get isChanging(): boolean {
    return this.coordinator?.orchestrator.list().some(({ rollout }) => rollout?.state === 'running') ?? false
  }

  /** Returns the number of instances by machine name. */
  running(): Map<string, number> {
    const counts = [...this.#agents].map(([name, { host }]) => [name, host.specs.get(SERVICE)?.instances ?? 0] as const)
    return new Map(counts.filter(([, count]) => count > 0))
  }

  #common({ machine, store, clock, gossip }: DeployPlace) {
    const calls = this.#callsOf(machine.name)
    return { clock, store, calls, random: machine.random.fork(), log: silentLogger, membership: gossip }
  }

  #callsOf(from: string): Caller {
    return {
      call: async (method, params, { caller }, target) => {
        const to = target === 'coordinator' ? 'c' : (target as NodeId)
        const [name, action] = method.split('/') as [string, string]
        const machine = this.#reached(from, to)
        const services = to === 'c' ? this.coordinator?.services : [this.#agents.get(machine ?? '')?.agent.service]
        const service = services?.find((candidate) => candidate?.name === name)
        if (!service || machine === undefined) throw new RpcError('P2P_RPC_NO_INSTANCE', `${to} is not reached`)
        // Round-trip through JSON, as on the wire.
        const sent = JSON.parse(JSON.stringify(params)) as object
        const checked = await service.methods[action]?.params?.['~standard'].validate(sent)
        if (!checked || checked.issues) throw new RpcError('P2P_RPC_INVALID_PARAMS', JSON.stringify(checked?.issues))
        const answer = await callMethod(service, action, checked.value as object, caller)
        return JSON.parse(JSON.stringify(answer)) as unknown
      },
    }
  }
}
