import { type Logger, silentLogger } from '../../../../src/base/logging/log.ts'
import type { NodeIdentity, Principal } from '../../../../src/base/cluster/identity.ts'
import { DeployAgent, type NodePlan, type PlanReport } from '../../../../src/deploy/index.ts'
import { agentFeatures } from '../../../../src/node/services/agent-features.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { type SignedPlan, signPlan } from '../../../../src/deploy/signed-plan.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { Caller, ServiceDefinition } from '../../../../src/service/index.ts'
import { SimulatedClock } from '../../../../src/testing/simulated-clock.ts'
import { simulatedSigner, simulatedVerifier } from '../../../../src/testing/simulated-signature.ts'
import type { Vault } from '../../../../src/storage/index.ts'
import { openVault, type World, world } from '../../storage/support.ts'
import { StubMembers } from '../members.ts'
import { deployment as planned } from '../plan/fixture.ts'
import { StubArtifacts } from './stub-artifacts.ts'
import { StubHost } from './stub-host.ts'

export const COORDINATOR: NodeIdentity = { cluster: 'test', role: 'coordinator', nodeId: 'c1' }
export const WORKER: NodeIdentity = { cluster: 'test', role: 'worker', nodeId: 'w1' }
export const PERSON: Principal = { kind: 'person', name: 'ada', role: 'operator' }
export const FROM_COORDINATOR: Principal = { kind: 'node', nodeId: 'c1', role: 'coordinator', service: 'orchestrator' }

/** A worker's agent with a simulated clock and a vault on a simulated disk. */
export class TestNode {
  readonly clock = new SimulatedClock()
  readonly members: StubMembers
  readonly world: World
  readonly artifacts = new StubArtifacts()
  readonly reports: PlanReport[] = []
  /** Secret values that the coordinator returns: `name@version` → value. */
  readonly secrets = new Map<string, string>()
  log: Logger = silentLogger
  verifier = simulatedVerifier
  readonly #stopped = new Set<string>()
  host = new StubHost()
  agent!: DeployAgent
  vault!: Vault & { stop(): Promise<void> }
  /** If set, the agent's calls to the coordinator fail with this error. */
  coordinatorFailure: Error | undefined
  /** Makes the coordinator respond without any secrets. */
  isSilentOnSecrets = false

  constructor() {
    this.world = world()
    this.members = new StubMembers('w1', () => this.clock.wallMs())
    this.members.set('w1', 'worker')
    this.members.set('c1', 'coordinator')
  }

  async start(): Promise<this> {
    this.vault = await openVault({ needs: { ...this.world.needs, clock: this.clock } })
    this.host = new StubHost(this.#stopped)
    this.agent = new DeployAgent(
      {
        clock: this.clock,
        random: this.world.random,
        log: this.log,
        store: this.vault.store,
        host: this.host,
        artifacts: this.artifacts,
        verifier: { verify: (...signed) => this.verifier.verify(...signed) },
        membership: this.members,
        calls: this.#coordinator(),
        data: createServiceData({ files: systemFiles }, { directoryOf: () => '' }),
        features: agentFeatures(),
        uptimeMs: () => this.clock.nowMs(),
        recoveryNumber: () => 0,
        installation: async () => 'as ever',
      },
      { identity: WORKER, softwareVersion: '3.0.0' },
    )
    await this.agent.service.initialize?.({} as never)
    await this.agent.start()
    await this.settled()
    return this
  }

  /** Kills the process. Memory is lost, and the disk keeps only synced data. */
  async kill(): Promise<void> {
    await this.agent.stop()
    await this.vault.stop()
  }

  async stop(): Promise<void> {
    await this.kill()
  }

  take(
    plan: Partial<NodePlan>,
    by: NodeIdentity = COORDINATOR,
    caller: Principal = FROM_COORDINATOR,
  ): Promise<unknown> {
    const full: NodePlan = { cluster: 'test', nodeId: 'w1', revision: 1, assignments: [], isDraining: false, ...plan }
    return this.call('take_plan', signPlan(simulatedSigner(by), full), caller)
  }

  takeSigned(signed: SignedPlan): Promise<unknown> {
    return this.call('take_plan', signed, FROM_COORDINATOR)
  }

  /** Calls a method as the service manager would, including schema validation. */
  async call(name: string, params: object, caller: Principal, relayedBy?: string): Promise<unknown> {
    const result = await callMethod(this.agent.service, name, params, caller, relayedBy)
    await this.settled()
    return result
  }

  /** Resolves when all work that is not waiting for a timer has run. */
  async settled(): Promise<void> {
    // A vault commit takes several event loop turns.
    for (let i = 0; i < 20; i++) await this.clock.run(0)
  }

  get report(): PlanReport {
    return this.reports.at(-1) as PlanReport
  }

  #coordinator(): Caller {
    return {
      call: async (method, params) => {
        if (this.coordinatorFailure) throw this.coordinatorFailure
        if (method === 'orchestrator/report') {
          this.reports.push(structuredClone((params as { report: PlanReport }).report))
          return {}
        }
        if (this.isSilentOnSecrets) return { secrets: [] }
        const { secrets } = params as { secrets: { name: string; version: number }[] }
        return {
          secrets: secrets.map(({ name, version }) => {
            const value = this.secrets.get(`${name}@${version}`)
            if (value === undefined) throw new Error(`no secret ${name}@${version}`)
            return { name, version, value }
          }),
        }
      },
    }
  }
}

export async function callMethod(
  service: ServiceDefinition,
  name: string,
  params: object,
  caller: Principal,
  relayedBy?: string,
): Promise<unknown> {
  const found = service.methods[name] as unknown as { handler(params: object, call: object): unknown }
  const { signal } = new AbortController()
  return found.handler(params, { caller, signal, ...(relayedBy !== undefined && { relayedBy }) })
}

/** Creates a plain first deployment of a service. */
export function deployment(service: string, changes: Partial<Deployment> = {}): Deployment {
  return planned({ service, artifact: `${service}-1`, version: '1.0.0', ...changes })
}

export function assignment(of: Deployment, instances = 1, run?: string): NodePlan['assignments'][number] {
  const { service, generation } = of
  return { service, generation, instances, deployment: of, ...(run !== undefined && { run: { id: run } }) }
}
