import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { DataProblem, Deployment } from '../contract/deployment.ts'
import { DataAffinity, type DataRank, storesData } from './data-affinity.ts'
import { isPinnedToData, dataProblemOf, dataProblemText } from './data-problem.ts'
import { bestHome, currentHome, type GroupHome, groupsOf, hasRoom } from './groups.ts'
import { NodeCapacity, type PortTable } from './node-capacity.ts'
import {
  hasLostEngine,
  isContainer,
  isGone,
  isPreview,
  lacksEngine,
  needsReplacements,
  nextChangeMs,
  outdatedText,
  type PlanNode,
  type SpareNodes,
} from './plan-node.ts'
import { compareBest, compareRank, type RankedNode, RankedQueue, tieBreak } from './ranked-queue.ts'
import { placementProblems } from './placement-problems.ts'
import { usedServices } from './uses.ts'

export interface PlacementInput {
  /** All deployments, one for each service. */
  deployments: readonly Deployment[]
  nodes: readonly PlanNode[]
  /**
   * Instances in the nodes' current plans. `data` is `there` if the node holds the service's persistent data, or `lost` if the data was lost
   * when the node was reinstalled. `temporary` instances are in addition to `instances`. A database's standby only uses up capacity.
   */
  placed: readonly {
    service: string
    nodeId: NodeId
    instances: number
    temporary?: number
    data?: 'there' | 'lost'
    isStandby?: true
    /** Set for the copies of a bucket, whose layout decides where they run. */
    isFixed?: true
  }[]
  /** Further services, which are known to stay where they are. They only use up capacity. */
  fixed?: readonly { deployment: Deployment; nodes: ReadonlyMap<NodeId, number> }[]
  spares?: SpareNodes | undefined
}

export interface ServicePlacement {
  service: string
  /** Instances by node; nodes with none are omitted. */
  nodes: ReadonlyMap<NodeId, number>
  /** Additional instances by node, which may run while those of a failed node do not. */
  temporary?: ReadonlyMap<NodeId, number>
  wanted: number
  /** Why instances are unplaced or on unsuitable nodes, including the fix; empty if there are no problems. */
  problems: string[]
  /** The first entry in `problems`, if it is caused by the service's data. */
  dataProblem?: DataProblem
}

export interface Placement {
  /** Placements in the order of the deployments. */
  services: ServicePlacement[]
  /** Time until the instances of an offline node are replaced or rescheduled; undefined if no node is offline. */
  nextMs: number | undefined
}

/**
 * Decides where instances run. Instances are not moved unnecessarily. An instance stays on its node as long as that node is online (or within
 * the grace period), has the required labels, capacity and ports, and is not drained. A service with data always stays, because it would lose
 * its data elsewhere, and the members of a group share one node. Missing instances are placed to give the best spread, then by
 * {@link DataAffinity}, then beside the databases that they use, and ties go to the least loaded node. Previews get only the capacity that
 * production does not need. The function is deterministic, and feeding its output back as `placed` changes nothing.
 */
export function place({ deployments, nodes, placed, fixed = [], spares }: PlacementInput): Placement {
  const localPorts: PortTable = new Map()
  const capacities = new Map(
    nodes.map((node) => [node.nodeId, new NodeCapacity(node, node.isLocal ? localPorts : new Map())]),
  )
  for (const { deployment, nodes: counts } of fixed)
    for (const [nodeId, instances] of counts)
      for (let i = 0; i < instances; i++) capacities.get(nodeId)?.take(deployment)
  const byName = new Map(deployments.map((deployment) => [deployment.service, deployment]))
  for (const { service, nodeId, isStandby } of placed) {
    const deployment = byName.get(service)
    if (deployment) capacities.get(nodeId)?.plan.add(deployment)
    if (deployment && isStandby) capacities.get(nodeId)?.take(deployment)
  }
  const before = Map.groupBy(
    placed.filter(({ isStandby }) => !isStandby),
    ({ service }) => service,
  )
  const affinity = new DataAffinity()
  for (const deployment of deployments) {
    const places = before.get(deployment.service) ?? []
    if (storesData(deployment) || (isPinnedToData(deployment) && places.some(({ data }) => data)))
      affinity.note(
        deployment,
        places.map(({ nodeId }) => nodeId),
      )
  }
  const databases: Databases = new Map()
  const drafts = deployments.map((deployment) => new Draft(deployment, capacities, affinity, databases))
  for (const each of [...fixed, ...drafts])
    if (storesData(each.deployment)) databases.set(each.deployment.service, each)
  const inTurn = [...drafts].sort((a, b) => compareNeed(a.deployment, b.deployment))
  const groups = groupsOf(deployments)
  const grouped = Map.groupBy(
    inTurn.filter(({ deployment }) => groups.has(deployment.service)),
    ({ deployment }) => groups.get(deployment.service),
  )
  const homeless = new Set<Draft>()
  for (const members of grouped.values()) {
    const all = members.map(({ deployment }) => deployment)
    const home = currentHome(
      all,
      all.flatMap(({ service }) => before.get(service) ?? []),
      capacities,
    )
    for (const draft of members) {
      draft.home = home
      if (!home) homeless.add(draft)
    }
  }
  const keep = (draft: Draft): void => draft.keep(before.get(draft.deployment.service) ?? [])
  const fill = (draft: Draft, needsRoom = false): void => {
    if (!homeless.has(draft)) return draft.fill()
    // The node is chosen only now, so that the load of the services before this one counts.
    const members = grouped.get(groups.get(draft.deployment.service)) ?? []
    const all = members.map(({ deployment }) => deployment)
    const capacity = bestHome(all, capacities.values(), all.some(storesData) ? affinity.rankFor(all) : undefined)
    if (needsRoom && !(capacity && hasRoom(all, capacity))) return
    // A group without volumes may be apart while its members get new labels, one after another.
    const home = capacity || all.some(({ volumes }) => volumes) ? { members: all, capacity, hasData: false } : undefined
    for (const member of members) {
      homeless.delete(member)
      member.home = home
      keep(member)
      member.fill()
    }
  }
  const reserve = (others: readonly Draft[], sign: 1 | -1): void => {
    for (const { deployment } of others.filter((other) => !other.deployment.isStopped))
      for (const { nodeId, instances } of before.get(deployment.service) ?? [])
        for (let i = 0; i < instances; i++) capacities.get(nodeId)?.take(deployment, sign)
  }
  const results = new Map<Draft, ServicePlacement>()
  /** @param displaceable services that lose their places, but only to instances that fit nowhere else */
  const placeTier = (tier: readonly Draft[], displaceable: readonly Draft[]): void => {
    for (const draft of tier) if (!homeless.has(draft)) keep(draft)
    if (displaceable.length > 0) {
      reserve(displaceable, 1)
      for (const draft of tier) fill(draft, true)
      reserve(displaceable, -1)
    }
    for (const draft of tier) fill(draft)
    for (const members of grouped.values()) Draft.reportSplit(members)
    for (const draft of tier) results.set(draft, draft.result())
  }
  const { production = [], previews = [] } = Object.groupBy(inTurn, ({ deployment }) =>
    isPreview(deployment) ? 'previews' : 'production',
  )
  placeTier(production, previews)
  placeTier(previews, [])
  const services = drafts.map((draft) => results.get(draft) as ServicePlacement)
  // Temporary instances come last, so that they only get the capacity that is left.
  for (const [index, service] of services.entries()) {
    const temporary = drafts[index]?.placeTemporary(spares?.get(service.service))
    if (temporary) service.temporary = temporary
  }
  const changesMs = nodes.flatMap((node) => nextChangeMs(node) ?? [])
  return { services, nextMs: changesMs.length > 0 ? Math.min(...changesMs) : undefined }
}

/** Sorts the most constrained deployments first: deployments that run on every node come first, and the rest are ordered by size, then by name. */
function compareNeed(a: Deployment, b: Deployment): number {
  return (
    Number(b.count === 'every') - Number(a.count === 'every') ||
    b.reserve.memoryMb - a.reserve.memoryMb ||
    b.reserve.cpus - a.reserve.cpus ||
    (a.service < b.service ? -1 : 1)
  )
}

/** Where each service that stores data runs at the moment. For a database with copies, that is its primary. */
type Databases = Map<string, { readonly nodes: ReadonlyMap<NodeId, number> }>

/** The work-in-progress placement of one service. */
class Draft {
  readonly deployment: Deployment
  /** Set if the service may run only on the node of its group. */
  home: GroupHome | undefined
  #groupProblem: string | undefined
  readonly #capacities: ReadonlyMap<NodeId, NodeCapacity>
  readonly #affinity: DataAffinity
  readonly #databases: Databases
  readonly #used: readonly string[]
  /** The node that has a preview's data, but no room for it. */
  #waitsOn: NodeCapacity | undefined
  #counts = new Map<NodeId, number>()
  /** The node of each temporary instance that is in a plan. */
  #temporary: NodeCapacity[] = []
  /** Number of instances for each value of the `spreadBy` label. */
  readonly #groups = new Map<string, number>()
  readonly #perNodeMax: number
  /** Nodes to which the service is pinned by its data. */
  readonly #dataNodes = new Map<NodeCapacity, 'there' | 'lost'>()
  #isFixed = false
  #total = 0
  #desiredCount = 0

  constructor(
    deployment: Deployment,
    capacities: ReadonlyMap<NodeId, NodeCapacity>,
    affinity: DataAffinity,
    databases: Databases,
  ) {
    this.deployment = deployment
    this.#databases = databases
    // No visitor waits for a job.
    this.#used = deployment.job ? [] : usedServices(deployment)
    this.#affinity = affinity
    this.#capacities = capacities
    // For a job, each instance is one run, and a node executes at most one run at a time.
    const isOne = deployment.count === 'every' || deployment.job !== undefined
    const { perNodeMax } = DEPLOYED_SERVICE
    this.#perNodeMax = isOne ? 1 : Math.min(deployment.placement.perNodeMax ?? perNodeMax, perNodeMax)
  }

  get nodes(): ReadonlyMap<NodeId, number> {
    return this.#counts
  }

  /** Explains why the members of a group are on several nodes, or on none. */
  static reportSplit(members: readonly Draft[]): void {
    const isSplit = new Set(members.flatMap((member) => [...member.#counts.keys()])).size > 1
    if (members.length < 2 || !(isSplit || (members[0]?.home && !members[0].home.capacity))) return
    const names = members.map(({ deployment }) => deployment.service).join(', ')
    for (const member of members.filter(({ deployment }) => !deployment.isStopped))
      member.#groupProblem = `${names} share a volume or a network, but no node can run all of them. Give them the same labels.`
  }

  /** Keeps the instances that may stay. */
  keep(before: PlacementInput['placed']): void {
    const { count, isStopped } = this.deployment
    if (isStopped) return
    if (count !== 0 && before[0]?.isFixed) return this.#keepFixed(before)
    for (const { nodeId, instances, temporary = 0, data } of before) {
      const capacity = this.#capacities.get(nodeId)
      if (!capacity) continue
      const { node } = capacity
      if (isOnline(node) || (node.isUnseen && !isGone(node)))
        for (let i = 0; i < temporary; i++) this.#temporary.push(capacity)
      if (data && isPinnedToData(this.deployment)) this.#dataNodes.set(capacity, data)
      else if (!this.#isHome(capacity)) continue
      else if (this.home?.hasData) this.#dataNodes.set(capacity, 'there')
      else if (isGone(capacity.node)) continue
      const mayWait = isPreview(this.deployment) && before.length === 1 && this.#dataNodes.has(capacity)
      if (
        mayWait &&
        isOnline(node) &&
        !hasRoom([{ ...this.deployment, count: count === 'every' ? 1 : Math.min(instances, count) }], capacity)
      ) {
        this.#waitsOn = capacity
        continue
      }
      const max = Math.min(instances, this.#perNodeMax - this.#countOn(capacity))
      for (let i = 0; i < max && this.#canKeepInstances(capacity); i++) this.#put(capacity)
    }
    if (count === 'every') return
    this.#desiredCount = count
    while (this.#total > count) this.#remove(this.#leastNeeded())
  }

  #keepFixed(before: PlacementInput['placed']): void {
    for (const capacity of before.flatMap(({ nodeId }) => this.#capacities.get(nodeId) ?? [])) this.#put(capacity)
    this.#desiredCount = this.#total
    this.#isFixed = true
  }

  /** Places the missing instances. */
  fill(): void {
    const { count, isStopped } = this.deployment
    if (isStopped || this.#waitsOn || this.#isFixed) return
    if (count !== 'every' && !this.home && isContainer(this.deployment)) this.#leaveLostEngines(count)
    this.#fillTo(count)
    if (storesData(this.deployment)) this.#affinity.note(this.deployment, this.#counts.keys())
  }

  /** Moves instances away from engines that stay down. Those that no other node can run stay, and start again with their engine. */
  #leaveLostEngines(count: number): void {
    const stranded = [...this.#counts].flatMap(([nodeId, instances]) => {
      const capacity = this.#capacities.get(nodeId) as NodeCapacity
      const mustLeave = hasLostEngine(capacity.node, this.deployment) && !this.#dataNodes.has(capacity)
      return mustLeave ? Array<NodeCapacity>(instances).fill(capacity) : []
    })
    if (stranded.length === 0) return
    for (const capacity of stranded) this.#remove(capacity)
    this.#keepTemporary(count)
    this.#fillCount(
      this.#candidates().filter((capacity) => this.#canStart(capacity)),
      count,
    )
    for (const capacity of stranded) if (this.#total < count && capacity.fits(this.deployment)) this.#put(capacity)
  }

  /**
   * Adds a temporary instance for each replica on a failed node. If the node returns within the grace period, its own instances carry on, with
   * their connections. Otherwise the temporary ones stay.
   * @param spares see {@link SpareNodes}. Any other single instance gets none, because it may not expect a second one beside it
   * @returns the temporary instances by node, including those that may no longer be needed
   */
  placeTemporary(spares: readonly NodeId[] | undefined): ReadonlyMap<NodeId, number> | undefined {
    const { count, job, isSingleton } = this.deployment
    if (count === 'every' || count === 0 || job || isSingleton || this.home || this.#dataNodes.size > 0)
      return undefined
    const regular = this.#counts
    let failed = 0
    for (const [nodeId, instances] of regular)
      if (needsReplacements((this.#capacities.get(nodeId) as NodeCapacity).node)) failed += instances
    // A new leader knows no spares until it has loaded the hosts, so a replacement that already runs is kept regardless.
    if (count === 1 && !spares) failed = 0
    if (failed === 0 && this.#temporary.length === 0) return undefined
    this.#counts = new Map(regular)
    const total = this.#total + failed
    this.#keepTemporary(Number.POSITIVE_INFINITY)
    if (spares) {
      const prepared = this.#candidates().filter((each) => spares.includes(each.node.nodeId) && this.#canStart(each))
      this.#fillCount(prepared, total)
    }
    this.#fillTo(total)
    const added = [...this.#counts].map(([nodeId, all]) => [nodeId, all - (regular.get(nodeId) ?? 0)] as const)
    return new Map(added.filter(([, instances]) => instances > 0))
  }

  /** Keeps temporary instances where they are, until there are `count` instances. */
  #keepTemporary(count: number): void {
    this.#temporary = this.#temporary.filter((capacity) => {
      if (this.#total >= count) return true
      const isAllowed = this.#isHome(capacity) && this.#countOn(capacity) < this.#perNodeMax
      if (isAllowed && !hasLostEngine(capacity.node, this.deployment) && this.#canKeepInstances(capacity))
        this.#put(capacity)
      return false
    })
  }

  #fillTo(count: Deployment['count']): void {
    if (count !== 'every') this.#keepTemporary(count)
    if (count !== 'every' && this.#total >= count) return
    const candidates = this.#candidates()
    if (count === 'every') return this.#fillEvery(candidates)
    this.#fillCount(
      candidates.filter((capacity) => this.#canStart(capacity)),
      count,
    )
    this.#fillCount(candidates, count)
  }

  #candidates(): NodeCapacity[] {
    const { placement } = this.deployment
    return [...this.#capacities.values()]
      .filter((capacity) => this.#isHome(capacity) && capacity.node.status === 'alive' && !capacity.node.isDraining)
      .filter(
        (capacity) =>
          capacity.hasLabels(placement.labels) && outdatedText(capacity.node, this.deployment) === undefined,
      )
  }

  /** A node does not start an instance while it cannot accept its plan, for example because its disk is full, or while its engine is down. */
  #canStart({ node }: NodeCapacity): boolean {
    return node.planFailure === undefined && !lacksEngine(node, this.deployment)
  }

  result(): ServicePlacement {
    const { service } = this.deployment
    const missing = this.#desiredCount - this.#total
    const only = this.#waitsOn ?? this.home?.capacity
    const problems =
      missing > 0 || (this.deployment.count === 'every' && this.#desiredCount === 0 && !this.deployment.isStopped)
        ? placementProblems({
            deployment: this.deployment,
            rooms: only ? [only] : [...this.#capacities.values()],
            counts: this.#counts,
            perNodeMax: this.#perNodeMax,
            wanted: this.#desiredCount,
            missing,
          })
        : []
    const { capacity: home, members } = this.home ?? {}
    if (problems.length > 0 && home)
      problems.push(`It can run only on ${home.node.nodeId}, because of its volumes or its project's network.`)
    if (missing > 0 && isPreview(this.deployment))
      problems.push('A preview gets only the capacity that production does not need.')
    if (missing > 0 && isPreview(this.deployment) && (this.#waitsOn || this.home?.hasData)) {
      const all = members ?? [this.deployment]
      const other = bestHome(
        all,
        this.#capacities.values().filter((each) => each !== only && hasRoom(all, each)),
      )
      if (other && isOnline(only?.node))
        problems.push(`To move it with its data, run: p2p move ${service} ${other.node.nodeId}`)
    }
    if (this.#groupProblem !== undefined) problems.push(this.#groupProblem)
    const dataNodes = new Map([...this.#dataNodes].filter(([capacity]) => this.#countOn(capacity) > 0))
    const dataProblem = dataProblemOf(this.deployment, dataNodes, this.#capacities, this.#affinity, members)
    if (dataProblem) problems.unshift(dataProblemText(dataProblem))
    return { service, nodes: this.#counts, wanted: this.#desiredCount, problems, ...(dataProblem && { dataProblem }) }
  }

  #isHome(capacity: NodeCapacity): boolean {
    return !this.home || this.home.capacity === capacity
  }

  #fillEvery(candidates: readonly NodeCapacity[]): void {
    this.#desiredCount = this.#total
    for (const capacity of candidates) {
      if (this.#countOn(capacity) > 0) continue
      this.#desiredCount++
      if (capacity.fits(this.deployment)) this.#put(capacity)
    }
  }

  #fillCount(candidates: readonly NodeCapacity[], count: number): void {
    if (this.#total >= count) return
    const { placement } = this.deployment
    const rank = count === 1 && storesData(this.deployment) ? this.#affinity.rankFor([this.deployment]) : undefined
    // Placing an instance changes only its own node's rank, so only that node is reinserted.
    const groups = Map.groupBy(candidates, (capacity) =>
      placement.spreadBy ? (capacity.label(placement.spreadBy) ?? '') : '',
    )
    const queues = new Map(
      [...groups].map(([value, capacities]) => [
        value,
        new RankedQueue(capacities.map((capacity) => this.#rank(capacity, rank))),
      ]),
    )
    while (this.#total < count && queues.size > 0) {
      const value = this.#emptiestGroup(queues)
      const queue = queues.get(value) as RankedQueue
      const best = queue.take()
      if (!best) queues.delete(value)
      else if (this.#hasPlace(best.room)) {
        this.#put(best.room)
        queue.insert(this.#rank(best.room))
      }
    }
  }

  #hasPlace(capacity: NodeCapacity): boolean {
    return this.#countOn(capacity) < this.#perNodeMax && capacity.fits(this.deployment)
  }

  #rank(room: NodeCapacity, data?: DataRank): RankedNode {
    return {
      room,
      count: this.#countOn(room),
      data: data?.(room.node) ?? 0,
      databases: this.#used.filter((service) => this.#databases.get(service)?.nodes.has(room.node.nodeId)).length,
      load: room.load,
      tie: tieBreak(this.deployment.service, room.node.nodeId),
    }
  }

  /** Returns the `spreadBy` label value with the fewest instances, breaking ties by the best node. */
  #emptiestGroup(queues: ReadonlyMap<string, RankedQueue>): string {
    const [first, ...others] = queues.keys()
    return others.reduce((best, value) => {
      const order = (this.#groups.get(value) ?? 0) - (this.#groups.get(best) ?? 0)
      return order < 0 || (order === 0 && compareBest(queues.get(value), queues.get(best)) < 0) ? value : best
    }, first as string)
  }

  #canKeepInstances(capacity: NodeCapacity): boolean {
    // An offline node's state is unknown, so it keeps its instances.
    if (!isOnline(capacity.node) || this.#dataNodes.has(capacity)) return true
    if (capacity.node.isDraining || !capacity.hasLabels(this.deployment.placement.labels)) return false
    if (outdatedText(capacity.node, this.deployment) !== undefined) return false
    if (this.deployment.job && capacity.node.planFailure !== undefined) return false
    return capacity.fits(this.deployment)
  }

  /** Finds the best node from which to remove a surplus instance. */
  #leastNeeded(): NodeCapacity {
    const [first, ...others] = [...this.#counts.keys()].map((nodeId) => this.#capacities.get(nodeId) as NodeCapacity)
    return others.reduce((worst, capacity) => {
      const order =
        presence(capacity.node) - presence(worst.node) ||
        Number(lacksEngine(worst.node, this.deployment)) - Number(lacksEngine(capacity.node, this.deployment)) ||
        this.#groupOf(worst) - this.#groupOf(capacity) ||
        compareRank(this.#rank(worst), this.#rank(capacity))
      return order < 0 ? capacity : worst
    }, first as NodeCapacity)
  }

  #countOn(capacity: NodeCapacity): number {
    return this.#counts.get(capacity.node.nodeId) ?? 0
  }

  #groupOf(capacity: NodeCapacity): number {
    const { spreadBy } = this.deployment.placement
    return spreadBy === undefined ? 0 : (this.#groups.get(capacity.label(spreadBy) ?? '') ?? 0)
  }

  #put(capacity: NodeCapacity): void {
    this.#count(capacity, 1)
  }

  #remove(capacity: NodeCapacity): void {
    this.#count(capacity, -1)
  }

  #count(capacity: NodeCapacity, by: 1 | -1): void {
    const count = this.#countOn(capacity) + by
    if (count > 0) this.#counts.set(capacity.node.nodeId, count)
    else this.#counts.delete(capacity.node.nodeId)
    this.#total += by
    capacity.take(this.deployment, by)
    const { spreadBy } = this.deployment.placement
    if (spreadBy === undefined) return
    const value = capacity.label(spreadBy) ?? ''
    this.#groups.set(value, (this.#groups.get(value) ?? 0) + by)
  }
}

function presence(node: PlanNode): number {
  return node.status === 'alive' ? 2 : node.status === 'suspect' ? 1 : 0
}
