import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Recovery, RECOVERY_WORDS, type RecoverySource } from '../../base/cluster/recovery.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { ClusterRecovery, RecoveryDifferences } from '../contract/recovery.ts'
import type { RecoveryChoice } from '../contract/recovery-choice.ts'
import { deploymentOf, type KnownPlan, recoveredPlan, type ServicePlan } from '../plan/index.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { DesiredState } from './desired-state.ts'
import { heldPlan } from './held-plan.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
import type { Reconciler } from './reconciler.ts'
import type { AgentCallNeeds } from './call-agent.ts'

export interface ClusterRecoveryNeeds extends AgentCallNeeds {
  log: Logger
  verifier: NodeVerifier
  recovery: Recovery
  state: DesiredState
  reconciler: Reconciler
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secrets: Pick<SecretStore, 'version'>
}

/** The plans reported by online nodes. */
interface ReportedPlans {
  plans: (KnownPlan & { revision: number })[]
  silent: RecoveryDifferences['silent_nodes']
}

/** Compares the services in a restored vault with the nodes' signed plans, which may be newer. If the user chooses, it adopts the nodes' plans. */
export class PlanRecovery implements ClusterRecovery {
  readonly #needs: ClusterRecoveryNeeds

  constructor(needs: ClusterRecoveryNeeds) {
    this.#needs = needs
  }

  get pendingSinceMs(): number | undefined {
    return this.#needs.recovery.pendingSinceMs
  }

  get source(): RecoverySource {
    return this.#needs.recovery.source
  }

  async differences(): Promise<RecoveryDifferences> {
    const { state, secrets } = this.#needs
    const { plans, silent } = await this.#collectPlans()
    const changes = this.#changes(plans)
    const missing = changes
      .flatMap(({ after }) => Object.entries(deploymentOf(after).secretVersions ?? {}))
      .filter(([name, version]) => secrets.version(name, version) !== version)
    const stranded = this.#withoutBundle(plans, changes)
    return {
      services: changes.flatMap(({ service, after }) => {
        const before = state.plan(service)
        const inBackup = before && facts(deploymentOf(before))
        const onNodes = facts(deploymentOf(after))
        const isSame = inBackup?.generation === onNodes?.generation
        return isSame ? [] : { service, in_backup: inBackup ?? null, on_nodes: onNodes ?? null }
      }),
      missing_secrets: [...new Set(missing.map(([name]) => name))].sort(),
      ...(stranded.length > 0 && { missing_bundles: stranded }),
      silent_nodes: silent,
    }
  }

  async confirm(choice: RecoveryChoice, by: string, settleHosts?: () => Promise<void>): Promise<void> {
    const { reconciler, recovery, state, log } = this.#needs
    if (recovery.pendingSinceMs === undefined) return
    const { plans, silent } = await this.#collectPlans()
    const [first] = silent
    if (choice === 'nodes' && first) {
      const message = `Node ${first.node_id} has not reported what it is running: ${first.reason}. Try again, or keep the services from the ${RECOVERY_WORDS[recovery.source].origin}`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { nodes: silent.map(({ node_id }) => node_id) })
    }
    await reconciler.recover(async (continueFrom) => {
      await settleHosts?.()
      const changes = choice === 'nodes' ? this.#changes(plans) : []
      for (const { after } of changes) await state.setPlan(after)
      for (const { nodeId, revision } of plans) await continueFrom(nodeId, revision)
      await recovery.end()
      log.info('Services reconciled after restore', { kept: choice, changed: changes.length, by })
    })
  }

  /** Returns the services whose newest version no reachable node can provide. */
  #withoutBundle(known: readonly KnownPlan[], changes: readonly { after: ServicePlan }[]): string[] {
    const { state, reconciler, artifacts } = this.#needs
    const reports = reconciler.reports()
    const held = new Set(
      known.flatMap(({ nodeId, assignments }) => {
        const ready = reports.get(nodeId)?.assignments.filter(({ hasArtifact }) => hasArtifact) ?? []
        const services = new Set(ready.map(({ service }) => service))
        return assignments.filter(({ service }) => services.has(service)).map(({ deployment }) => deployment.artifact)
      }),
    )
    const plans = [...state.plans(), ...changes.map(({ after }) => after)]
    return [...new Map(plans.map((plan) => [plan.service, deploymentOf(plan).artifact]))]
      .filter(([, digest]) => !held.has(digest) && !artifacts.get(digest))
      .map(([service]) => service)
      .sort()
  }

  #changes(known: readonly KnownPlan[]): { service: string; after: ServicePlan }[] {
    const { state, clock } = this.#needs
    const named = known.flatMap(({ assignments }) => assignments.map(({ service }) => service))
    const services = new Set([...state.plans().map(({ service }) => service), ...named])
    return [...services].sort().flatMap((service) => {
      const before = state.plan(service)
      const after = recoveredPlan(service, before, known, clock.wallMs(), this.#needs.reconciler.replication)
      return after && after !== before ? { service, after } : []
    })
  }

  /** Requests the plan of every node. This node is skipped if its own plan comes from a backup. */
  async #collectPlans(): Promise<ReportedPlans> {
    const reported: ReportedPlans = { plans: [], silent: [] }
    const own = this.source === 'backup' ? [] : [this.#needs.identity.nodeId]
    await Promise.all(
      [...this.#needs.reconciler.presentNodes(), ...own].map(async (nodeId) => {
        try {
          reported.plans.push(await this.#planOf(nodeId))
        } catch (error) {
          reported.silent.push({ node_id: nodeId, reason: messageOf(error) })
        }
      }),
    )
    return reported
  }

  async #planOf(nodeId: NodeId): Promise<ReportedPlans['plans'][number]> {
    const plan = await heldPlan(this.#needs, nodeId)
    if (!plan) return { nodeId, revision: 0, isNewer: false, assignments: [] }
    const { revision, assignments } = plan
    return { nodeId, revision, assignments, isNewer: revision > (this.#needs.state.sent(nodeId)?.revision ?? 0) }
  }
}

function facts({ generation, version, isStopped }: Deployment): { generation: number; version: string } | undefined {
  return isStopped ? undefined : { generation, version }
}
