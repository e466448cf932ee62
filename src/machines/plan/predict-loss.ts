import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { onlyRelay } from '../../base/cluster/peer-paths.ts'
import { BUCKET_COPIES } from '../../base/services/buckets.ts'
import { completeNodes } from '../../buckets/contract/layout.ts'
import { BUCKET_QUORUM } from '../../buckets/plan/bucket-copies.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { neededBy } from '../../deploy/plan/dependencies.ts'
import { type LeaseTable, quorumOf } from '../../deploy/plan/lease.ts'
import { place, type PlacementInput, type ServicePlacement } from '../../deploy/plan/place.ts'
import { AWAY_GRACE_MS, isEligible, isPreview, type PlanNode, REPLACE_AFTER_MS } from '../../deploy/plan/plan-node.ts'
import { placeableDeployment, placedInstances, type ServicePlan } from '../../deploy/plan/service-plan.ts'
import { usedServices } from '../../deploy/plan/uses.ts'
import { predictWrites } from '../../databases/plan/copies-verdict.ts'
import type { Reports } from '../../databases/plan/copy-facts.ts'

export interface LossInput {
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  leases: LeaseTable['leases']
  /** The coordinators and voters without which there would be no leader. */
  neededForControl: readonly NodeId[]
  /** The gateways that serve requests. */
  gateways: readonly NodeId[]
  /** The services that hosts route to. */
  routed: ReadonlySet<string>
  /** For each service whose bundle the coordinators lack: the nodes that have it. */
  codeHolders: ReadonlyMap<string, readonly NodeId[]>
  spares?: PlacementInput['spares']
  /** What the copies of a database report. Without this, those on online nodes are assumed to be well. */
  copyReports?: (service: string) => Reports
}

/** Why a service would not recover automatically. */
export type DownCause =
  | 'data'
  | 'copies'
  | 'lag'
  | 'control'
  | 'labels'
  | 'capacity'
  | 'displaced'
  | 'code'
  | 'lease'
  | 'dependency'
  | 'gateway'
  | 'relay'

export interface PredictedLoss {
  nodeId: NodeId
  losesControl: boolean
  down: ReadonlyMap<string, DownCause>
  /** Services that keep running, but need one that is down. */
  affected: string[]
  /** Services that lose all their instances, and get new ones. */
  paused: string[]
}

interface PlacedService {
  deployment: Deployment
  placed: PlacementInput['placed']
  nodes: ServicePlacement['nodes']
  /** Whether only the loss of one of its own nodes could move it. */
  isSettled: boolean
}

/** Asks the planner what it would do without a node. Nodes that are offline now are assumed to stay offline. */
export class LossPredictor {
  readonly #input: LossInput
  readonly #online: readonly PlanNode[]
  readonly #services: readonly PlacedService[]
  /** The services that should be running, with their online nodes or, if they have none, the nodes that they wait for. */
  readonly #running: { deployment: Deployment; nodeIds: NodeId[]; needs: string[] }[]
  readonly #relays: ReadonlySet<NodeId | undefined>

  constructor(input: LossInput) {
    this.#input = input
    this.#online = input.nodes.filter(isOnline)
    // An operation holds a service only for a while.
    const deployments = input.plans.map(({ hold: _hold, ...plan }) => placeableDeployment(plan))
    const current = placedInstances(input.plans)
    this.#relays = new Set(this.#online.flatMap(({ paths = [] }) => paths.map(({ relay }) => relay)))
    const online = new Set(this.#online.map(({ nodeId }) => nodeId))
    const places = Map.groupBy(current, ({ service }) => service)
    const { services } = place({ deployments, nodes: input.nodes, placed: current })
    this.#services = deployments.map((deployment, index) => {
      const { nodes, problems } = services[index] as ServicePlacement
      const placed = places.get(deployment.service) ?? []
      const stays = placed.every(
        ({ nodeId, instances, temporary }) => online.has(nodeId) && nodes.get(nodeId) === instances && !temporary,
      )
      return {
        deployment,
        placed,
        nodes,
        isSettled: stays && nodes.size === placed.length && problems.length === 0 && !isPreview(deployment),
      }
    })
    const jobs = new Set(deployments.flatMap(({ service, job }) => (job ? service : [])))
    this.#running = deployments.flatMap((deployment) => {
      const { service, isStopped, count, job } = deployment
      const all = places.get(service)?.flatMap(({ nodeId, isStandby }) => (isStandby ? [] : nodeId))
      if (!all || isStopped || count === 0 || job?.kind === 'once') return []
      const up = all.filter((nodeId) => online.has(nodeId))
      const needs = neededBy(deployment).filter((name) => !jobs.has(name))
      return { deployment, needs, nodeIds: up.length > 0 ? up : all }
    })
  }

  predict(nodeId: NodeId): PredictedLoss {
    const { neededForControl, codeHolders, gateways, routed } = this.#input
    const losesControl = neededForControl.includes(nodeId)
    const others = this.#online.filter((node) => node.nodeId !== nodeId)
    const reaches = (from: NodeId, to: NodeId): boolean =>
      !this.#relays.has(nodeId) || onlyRelay(this.#online, from, to) !== nodeId
    // To the leader, the nodes behind a lost relay are dead too.
    const leaders = others.filter(({ role }) => role === 'coordinator')
    const cutOff = losesControl ? [] : others.filter((node) => !leaders.some((to) => reaches(node.nodeId, to.nodeId)))
    const lost = new Set([nodeId, ...cutOff.map((node) => node.nodeId)])
    const survivors = others.filter((node) => !lost.has(node.nodeId))
    const alive = new Set(survivors.map((node) => node.nodeId))
    const isAlive = (id: NodeId): boolean => alive.has(id)
    const isLost = (id: NodeId): boolean => lost.has(id)
    const stranded = new Set(
      this.#running.flatMap(({ deployment, nodeIds }) =>
        !nodeIds.some(isAlive) && nodeIds.some(isLost) ? deployment : [],
      ),
    )
    const placements = this.#placeWithout([...lost])
    const down = new Map<string, DownCause>()
    /** Where each service would run. */
    const up = new Map<string, NodeId[]>()
    const causeOf = (deployment: Deployment, before: NodeId[], after: NodeId[]): DownCause | undefined => {
      const { service, job } = deployment
      const lease = this.#input.leases.findLast((each) => each.service === service && !each.isRevoked)
      if (!stranded.has(deployment)) {
        if (!losesControl) return after.length === 0 ? 'displaced' : undefined
        const renewing = lease?.witnesses.filter((id) => isAlive(id) && reaches(lease.holder, id)) ?? []
        return job || (lease && renewing.length < quorumOf(lease)) ? 'control' : undefined
      }
      if (placements.get(service)?.dataProblem) return before.includes(nodeId) ? 'data' : 'relay'
      if (losesControl) return 'control'
      if (after.length === 0) return survivors.some((node) => isEligible(node, deployment)) ? 'capacity' : 'labels'
      if (codeHolders.get(service)?.some(isAlive) === false) return 'code'
      return lease && lease.witnesses.filter((id) => !isAlive(id)).length >= quorumOf(lease) ? 'lease' : undefined
    }
    for (const { deployment, nodeIds } of this.#running) {
      if (!stranded.has(deployment) && !nodeIds.some(isAlive)) continue
      const copies = this.#survivingCopies(deployment, [...alive])
      if (copies) {
        if (copies.writes === 'stop') down.set(deployment.service, 'copies')
        else if (losesControl && stranded.has(deployment)) down.set(deployment.service, 'control')
        else if (copies.writes === 'wait') down.set(deployment.service, 'lag')
        else up.set(deployment.service, copies.on)
        continue
      }
      const placed = losesControl ? undefined : placements.get(deployment.service)?.nodes
      const after = (placed ? [...placed.keys()] : nodeIds).filter(isAlive)
      const cause = causeOf(deployment, nodeIds, after)
      if (cause) down.set(deployment.service, cause)
      else up.set(deployment.service, after)
    }
    const markDown = (service: string, cause: DownCause): boolean => down.set(service, cause) && up.delete(service)
    // A new instance does not start before its dependencies.
    const isMissing = ({ service }: { service: string }): boolean =>
      !up.has(service) && this.#running.some(({ deployment }) => deployment.service === service && !deployment.job)
    untilStable(this.#running, ({ deployment }) => {
      const { service, job, dependsOn } = deployment
      const waits = stranded.has(deployment)
        ? dependsOn.some(isMissing)
        : job && dependsOn.some((each) => down.has(each.service) && isMissing(each))
      return up.has(service) && waits === true && markDown(service, 'dependency')
    })
    const connects = (from: readonly NodeId[], to: readonly NodeId[] | undefined): boolean =>
      !to || from.some((a) => to.some((b) => reaches(a, b)))
    for (const { deployment } of this.#relays.has(nodeId) ? this.#running : []) {
      const from = up.get(deployment.service)
      if (from && !usedServices(deployment).every((used) => connects(from, up.get(used))))
        markDown(deployment.service, 'relay')
    }
    const affected = new Set<string>()
    untilStable(this.#running, ({ deployment: { service }, needs }) => {
      const isNew =
        up.has(service) && !affected.has(service) && needs.some((name) => down.has(name) || affected.has(name))
      if (isNew) affected.add(service)
      return isNew
    })
    // This comes last, because other services still reach a service that has no gateway.
    const entrances = gateways.filter((id) => id !== nodeId)
    for (const service of gateways.length > 0 ? routed : [])
      if (!connects(entrances, up.get(service))) markDown(service, entrances.length > 0 ? 'relay' : 'gateway')
    return {
      nodeId,
      losesControl,
      down,
      affected: [...affected].filter((service) => up.has(service)),
      paused: [...stranded].flatMap(({ service, job }) => (up.has(service) && !job ? service : [])),
    }
  }

  /** Returns undefined for any service without copies. */
  #survivingCopies(
    { service, database, bucket }: Deployment,
    alive: NodeId[],
  ): ReturnType<typeof predictWrites> | undefined {
    if (!database?.copies && !bucket?.copies) return undefined
    const plan = this.#input.plans.find((each) => each.service === service)
    if (plan?.bucketLayout) {
      const on = completeNodes(plan.bucketLayout).filter((nodeId) => alive.includes(nodeId))
      return { writes: on.length >= BUCKET_QUORUM ? 'continue' : 'stop', on }
    }
    if (bucket && this.#online.length < BUCKET_COPIES) return undefined
    // A deploy that is being planned has no standbys yet.
    if (!plan?.replication) return { writes: 'continue', on: alive }
    return predictWrites(plan, this.#input.copyReports?.(service), (nodeId) => alive.includes(nodeId))
  }

  /** Returns the placements after the grace period. To save time, projects in which nothing can move are not placed again, and are omitted. */
  #placeWithout(lost: readonly NodeId[]): Map<string, ServicePlacement> {
    const projectOf = ({ deployment }: PlacedService): string =>
      deployment.project ?? deployment.network ?? deployment.service
    const mayMove = ({ deployment, nodes, isSettled }: PlacedService): boolean =>
      !isSettled || (lost.some((id) => nodes.has(id)) && (deployment.count !== 'every' || nodes.size <= lost.length))
    const projects = new Set(this.#services.filter(mayMove).map(projectOf))
    const { movable = [], fixed = [] } = Object.groupBy(this.#services, (each) =>
      projects.has(projectOf(each)) ? 'movable' : 'fixed',
    )
    const deployments = movable.map(({ deployment }) => deployment)
    const placed = movable.flatMap((each) => each.placed)
    const after = (awayForMs: number): ServicePlacement[] => {
      const nodes = this.#input.nodes.map((node): PlanNode => {
        if (!isOnline(node)) return { ...node, awayForMs: AWAY_GRACE_MS }
        return lost.includes(node.nodeId) ? { ...node, status: 'dead', awayForMs } : node
      })
      return deployments.length > 0
        ? place({ deployments, nodes, placed, fixed, spares: this.#input.spares }).services
        : []
    }
    // Replicas get temporary replacements first, which then stay where they are.
    for (const { service, temporary = [] } of after(REPLACE_AFTER_MS))
      for (const [nodeId, count] of temporary) placed.push({ service, nodeId, instances: 0, temporary: count })
    return new Map(after(AWAY_GRACE_MS).map((each) => [each.service, each]))
  }
}

/** @param update returns whether it has changed anything */
function untilStable<Item>(items: readonly Item[], update: (item: Item) => boolean): void {
  while (items.filter(update).length > 0);
}
