import type { NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { parseUse, type UsePermit } from '../../base/services/uses.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Assignment, NodePlan, PlannedMessaging, PlanReport } from '../model.ts'
import { deploymentOf, idleAssignment, isKeptStopped, lastGood, leasesOf, usePermits } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'
import type { PlanContent } from './plan-sender.ts'
import type { planSites } from './plan-sites.ts'
import { isRunning } from '../plan/instance-health.ts'
import { startsAlone } from '../plan/rollout.ts'
import type { SpareNodes } from '../plan/plan-node.ts'

const PREFETCHES_MAX = 4

export interface NodePlansNeeds {
  membership: Membership
  state: DesiredState
  /** See `NodePlan.upcoming`. */
  upcomingBundles(): ReadonlyMap<NodeId, readonly ArtifactDigest[]>
  /** Is called once for all nodes. */
  sites(): ReturnType<typeof planSites>
  /** Is called once for all nodes. The result computes the scopes in one node's plan. */
  scopes?: () => (nodeId: NodeId, assignments: readonly Assignment[]) => PlannedMessaging
}

/** Derives the content of each node's plan from the plans of the services. */
export class NodePlans {
  readonly #needs: NodePlansNeeds
  readonly #reportOf: (nodeId: NodeId) => PlanReport | undefined
  readonly #cluster: NodePlan['cluster']
  /**
   * Services that are kept in a node's plan because a `p2p exec` command is using them. This set is not persisted, because a command is killed
   * when its connection to this coordinator closes.
   */
  readonly #lent = new Set<{ nodeId: NodeId; service: string }>()
  /** The nodes of each service in the latest permits. */
  #permitted: ReadonlyMap<string, readonly NodeId[]> = new Map()

  constructor(
    needs: NodePlansNeeds,
    reportOf: (nodeId: NodeId) => PlanReport | undefined,
    cluster: NodePlan['cluster'],
  ) {
    this.#needs = needs
    this.#reportOf = reportOf
    this.#cluster = cluster
  }

  /** See `Reconciler.lend`. */
  lend(nodeId: NodeId, service: string, onReturn: () => void): () => void {
    const entry = { nodeId, service }
    this.#lent.add(entry)
    return () => {
      if (this.#lent.delete(entry)) onReturn()
    }
  }

  /** Returns the planner's assignments for a node, plus the assignments added by {@link lend}. */
  assignmentsOf(nodeId: NodeId): readonly Assignment[] {
    const { state } = this.#needs
    const planned = state.index().assignments.get(nodeId) ?? []
    const lent = new Set([...this.#lent].filter((entry) => entry.nodeId === nodeId).map(({ service }) => service))
    if (lent.size === 0) return planned
    for (const { service } of planned) lent.delete(service)
    return [
      ...planned,
      ...state
        .plans()
        .filter(({ service }) => lent.has(service))
        .map(idleAssignment),
    ]
  }

  all(spares: SpareNodes): PlanContent[] {
    const { membership, state } = this.#needs
    const nodeIds = new Set([...membership.members().map(({ record }) => record.nodeId), ...state.sentNodes()])
    const assigned = new Map([...nodeIds].map((nodeId) => [nodeId, this.assignmentsOf(nodeId)]))
    const all = this.#permits(assigned)
    const bundles = this.#upcomingBundles(spares)
    const sitesOf = this.#needs.sites()
    const scopesOf = this.#needs.scopes?.()
    return [...assigned].map(([nodeId, planned]) => {
      const isDraining = state.drained().has(nodeId)
      const permits = all.filter(({ from, to }) => from.includes(nodeId) || to.includes(nodeId))
      const leases = leasesOf(state.leases(), nodeId)
      const upcoming = bundles.get(nodeId)
      const held = state.index().held.get(nodeId)
      const updating = held?.filter((service) => state.index().updating.has(service)) ?? []
      // A node gets no singleton while its leases are unknown.
      const canLease = this.#reportOf(nodeId)?.leases !== undefined
      const assignments = canLease ? planned : planned.filter(({ deployment }) => !deployment.isSingleton)
      const sites = sitesOf(assignments)
      const finishing = this.#finishingOn(nodeId)
      return {
        cluster: this.#cluster,
        nodeId,
        assignments,
        ...(permits.length > 0 && { permits }),
        ...(upcoming && { upcoming }),
        ...(sites.length > 0 && { sites }),
        ...scopesOf?.(nodeId, assignments),
        ...(held && { held }),
        ...(updating.length > 0 && { updating }),
        ...(finishing.length > 0 && { finishing }),
        isDraining,
        ...(leases && { leases }),
      }
    })
  }

  /** Lists the services that a node still runs although they have left it, if nothing requires them to stop. */
  #finishingOn(nodeId: NodeId): string[] {
    const reported = this.#reportOf(nodeId)?.assignments ?? []
    return reported.flatMap((report) => {
      const plan = this.#needs.state.plan(report.service)
      if (!plan || plan.nodes.some((node) => node.nodeId === nodeId) || !isRunning(report)) return []

      const { isStopped, isSingleton, job, database, bucket } = deploymentOf(plan)
      const isExclusive = isSingleton || plan.data || plan.move || database || bucket
      const mustStop =
        isStopped || job || plan.hold || plan.rollout.stopFirst?.waitMs !== undefined || isKeptStopped(plan.rollout)
      return isExclusive || mustStop ? [] : report.service
    })
  }

  #upcomingBundles(spares: SpareNodes): ReadonlyMap<NodeId, readonly ArtifactDigest[]> {
    const bundles = new Map(this.#needs.upcomingBundles())
    const add = (nodeId: NodeId, digest: ArtifactDigest): void => {
      bundles.set(nodeId, [...(bundles.get(nodeId) ?? []), digest])
    }

    // The head start of a first instance must not delay the downloads of the other nodes.
    for (const plan of this.#needs.state.plans().filter(({ rollout }) => startsAlone(rollout))) {
      for (const { nodeId } of plan.rollout.nodes.slice(0, PREFETCHES_MAX).filter(({ isTouched }) => !isTouched))
        add(nodeId, deploymentOf(plan).artifact)
    }

    for (const [service, nodeIds] of spares) {
      const plan = this.#needs.state.plan(service)
      const running = plan && lastGood(plan)
      if (running) for (const nodeId of nodeIds) add(nodeId, running.artifact)
    }
    return bundles
  }

  /**
   * Returns the permits for `uses`. A node that loses a service keeps its permit until it reports that the service has stopped, so that draining
   * instances can finish their work. A report alone never earns a permit.
   */
  #permits(assigned: ReadonlyMap<NodeId, readonly Assignment[]>): UsePermit[] {
    const deployments = this.#needs.state.index().withUses
    if (deployments.length === 0) return []
    const places = new Map<string, NodeId[]>()
    for (const [nodeId, assignments] of assigned) {
      const draining = (this.#reportOf(nodeId)?.assignments ?? []).filter(({ service }) =>
        this.#permitted.get(service)?.includes(nodeId),
      )
      for (const { service } of [...assignments, ...draining])
        places.set(service, [...(places.get(service) ?? []), nodeId])
    }
    this.#permitted = places
    return usePermits(deployments, (service) => places.get(service) ?? []).map((permit) => {
      const plan = this.#needs.state.plan(parseUse(permit.target).service)
      if (plan?.bucketLayout) return { ...permit, isRedundant: true }
      const { primary, phase } = plan?.replication ?? {}
      return primary ? { ...permit, to: phase === 'electing' ? [] : [primary.nodeId], isExclusive: true } : permit
    })
  }
}
