import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { AssignmentReport, PlanReport } from '../model.ts'
import { releaseCommandNode } from './command-node.ts'
import { type LostDataAdvice, usesNodeFolders, withBestRemedy } from './data-problem.ts'
import { type Presence, unmetDependency } from './dependencies.ts'
import type { DatabaseEvidence } from './free-connections.ts'
import { handOver, neededTemporary } from './hand-over.ts'
import { healthyCount } from './instance-health.ts'
import { type JobPlan, jobRunOn, jobProgress, stepJob, idleJobMs } from './job.ts'
import { moveDueMs, stepMoves } from './step-move.ts'
import type { ServicePlacement } from './place.ts'
import { PlacementCache } from './placement-cache.ts'
import {
  AWAY_GRACE_MS,
  hasLostEngine,
  isGone,
  lacksEngine,
  type PlanNode,
  type SpareNodes,
  isEligible,
} from './plan-node.ts'
import type { ReplicationPlanner } from './replication-planner.ts'
import { isKeptStopped, startsAlone } from './rollout.ts'
import {
  type DataPlace,
  deploymentOf,
  deploymentsInUse,
  type PlacedInstances,
  type PlannedNode,
  type ServicePlan,
  withRollout,
} from './service-plan.ts'
import { stepRollout } from './step-rollout.ts'
import { withStrays } from './stray-instances.ts'

export interface ReconcileInput {
  /**
   * Monotonic time since the previous pass. It is 0 for the first pass after startup, so that coordinator downtime does not count towards any
   * deadline.
   */
  elapsedMs: number
  /** Wall time in Unix ms, for schedules and the history. */
  wallMs: number
  /** How many times as slowly as usual rollouts proceed. An overloaded coordinator gets reports late, and needs fewer of them. @default 1 */
  slowdown?: number | undefined
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** Latest report from each node. Reports from offline nodes are ignored. */
  reports: ReadonlyMap<NodeId, PlanReport>
  /** All services in the cluster by name, including services that were not installed with `p2p deploy`. Used to check dependencies. */
  services: ReadonlyMap<string, Presence>
  replication: ReplicationPlanner
  spares?: SpareNodes
  advice?: LostDataAdvice
  databaseEvidence?: ((service: string) => DatabaseEvidence | undefined) | undefined
  /** Returns the latest time that a usable backup of a service's data can restore. */
  backedUpMs?: ((service: string) => number | undefined) | undefined
}

export interface ReconcileResult {
  /** The new plans, in the same order as the input plans. Pass them to the next call. */
  plans: ServicePlan[]
  /** Services whose plans must be stored before they are sent to nodes. In the other plans, only measured durations have changed. */
  changed: ReadonlySet<string>
  placements: ReadonlyMap<string, Pick<ServicePlacement, 'wanted' | 'problems' | 'dataProblem'>>
  /** Time until the next pass is due, even if no new report arrives. Undefined if no pass is due. */
  nextMs: number | undefined
}

/**
 * Runs one pass over all services: places instances, advances rollouts and runs jobs.
 * @param cache saves work if the same one is given to each pass; it never affects the result
 */
export function reconcile(input: ReconcileInput, cache: PlacementCache = new PlacementCache()): ReconcileResult {
  const { replication } = input
  const facts = new NodeFacts(input)
  const known = stepMoves(
    input.plans.map((plan) => replication.beforePlacement(withData(plan, facts), facts)),
    facts,
    input.elapsedMs,
  )
  let round = pass(known, facts, cache, input.elapsedMs)
  // A rollout that has just finished or started rolling back needs a different placement.
  if (round.hasTurned) round = pass(round.plans, facts, cache, 0)
  const plans = round.plans.map((plan) => replication.afterPlacement(plan, input.wallMs))
  const changed = plans.filter((plan, i) => isChanged(input.plans[i] as ServicePlan, plan))
  const dueMs = [round.nextMs, ...plans.map((plan) => replication.dueMs(plan))].filter((ms) => ms !== undefined)
  return {
    plans,
    changed: new Set(changed.map(({ service }) => service)),
    placements: round.placements,
    nextMs: dueMs.length > 0 ? Math.min(...dueMs) : undefined,
  }
}

interface Round {
  plans: ServicePlan[]
  placements: ReconcileResult['placements']
  hasTurned: boolean
  nextMs: number | undefined
}

function pass(plans: readonly ServicePlan[], facts: NodeFacts, cache: PlacementCache, elapsedMs: number): Round {
  const placement = cache.place(plans, facts.input.nodes, facts.input.spares)
  let services: ReadonlyMap<string, Presence> | undefined
  const dueMs = placement.nextMs === undefined ? [] : [placement.nextMs]
  let hasTurned = false
  const next = plans.map((plan, i) => {
    if (placement.settled[i] === plan || isSettled(plan, placement.services[i] as ServicePlacement, facts)) {
      placement.settled[i] = plan
      const idleMs = plan.job && idleJobMs(plan.job, facts.input.wallMs, (nodeId) => facts.report(nodeId, plan.service))
      if (idleMs !== undefined) dueMs.push(idleMs)
      if (!plan.job || idleMs !== undefined) return plan
    }
    const deployment = deploymentOf(plan)
    if (deployment.dependsOn.length > 0) services ??= withJobs(facts.input.services, plans)
    const isJobMoving = plan.job !== undefined && plan.move !== undefined && plan.move.state !== 'over'
    const heldBy =
      plan.hold?.reason ??
      facts.input.replication.rolloutHold(plan, facts.input.nodes) ??
      (isJobMoving ? 'it is being moved' : services && unmetDependency(deployment, services))
    const at = { ...(placement.services[i] as ServicePlacement), heldBy }
    const step = plan.job ? jobPass(plan, at, facts, elapsedMs) : rolloutPass(plan, at, facts, elapsedMs)
    dueMs.push(...[step.nextMs, moveDueMs(plan)].filter((ms) => ms !== undefined))
    hasTurned ||= step.plan.generation !== plan.generation || step.plan.rollout.state !== plan.rollout.state
    // Other services may be waiting for this job to finish.
    hasTurned ||= plan.job !== undefined && jobProgress(plan.job) !== jobProgress(step.plan.job as JobPlan)
    return withStrays(plan, withVolumePlace(step.plan, at, facts), facts, facts.input.wallMs)
  })
  const nextMs = dueMs.length > 0 ? Math.min(...dueMs) : undefined
  return { plans: next, placements: placement.byService, hasTurned, nextMs }
}

/**
 * Whether a service already runs its only generation exactly where it is placed, and has nothing in progress. This is true of most services in
 * most passes, which then have nothing to compute.
 */
function isSettled(plan: ServicePlan, at: ServicePlacement, facts: NodeFacts): boolean {
  if (plan.rollout.state !== 'succeeded' || plan.deployments.length > 1 || plan.nodes.length !== at.nodes.size)
    return false
  if (plan.move || plan.movedForMs !== undefined || plan.strays) return false
  if (at.temporary) return false
  return plan.nodes.every(({ nodeId, instances, temporary, runId }) => {
    const node = facts.present(nodeId)
    return (
      at.nodes.get(nodeId) === instances &&
      temporary === undefined &&
      runId === undefined &&
      node !== undefined &&
      isEligible(node, deploymentOf(plan))
    )
  })
}

/** A service's placement, and the reason it cannot start yet, if any. */
interface Place extends ServicePlacement {
  heldBy: string | undefined
}

/** Adds the jobs to the map of running services. Each job is represented by the state of its last run. */
function withJobs(services: ReadonlyMap<string, Presence>, plans: readonly ServicePlan[]): Map<string, Presence> {
  const found = new Map(services)
  for (const { service, job } of plans) {
    if (job) found.set(service, { running: 0, healthy: 0, job: jobProgress(job) })
  }
  return found
}

interface PlanStep {
  plan: ServicePlan
  nextMs: number | undefined
}

function rolloutPass(before: ServicePlan, at: Place, facts: NodeFacts, elapsedMs: number): PlanStep {
  const { service } = before
  // Until the service moves, an engine that is down holds the rollout up, as a node that does not respond does.
  const awaitsEngine = (nodeId: NodeId): boolean => {
    const node = facts.present(nodeId)
    const deployment = deploymentOf(before)
    return !!node && lacksEngine(node, deployment) && (node.engineOutage?.forMs ?? 0) < AWAY_GRACE_MS
  }
  // The advice takes time to work out, and only a running rollout shows it.
  const { problems } = before.rollout.state === 'running' ? withBestRemedy(service, at, facts.input.advice, 'time') : at
  const step = stepRollout(before.rollout, {
    service,
    databases: facts.input.databaseEvidence?.(service),
    elapsedMs,
    wallMs: facts.input.wallMs,
    slowdown: facts.input.slowdown ?? 1,
    target: at.nodes,
    wanted: at.wanted,
    problems,
    isUp: (nodeId) => facts.isUp(nodeId) && !awaitsEngine(nodeId),
    awaitsEngine,
    continuesWithoutGone: before.bucketLayout !== undefined,
    isGone: (nodeId) => facts.isGone(nodeId),
    report: (nodeId) => facts.report(nodeId, service),
    planFailure: (nodeId) => facts.present(nodeId)?.planFailure,
    heldBy: at.heldBy,
    releaseCommandNode: () => releaseCommandNode(before, [...at.nodes.keys()], facts.input.nodes),
  })
  const plan = step.rollout === before.rollout ? before : withRollout(before, step.rollout)
  const nodes = plannedNodes(plan, at, facts)
  return { plan: withNodes(plan, nodes), nextMs: step.nextMs }
}

/** Decides which generation each node runs. During a rollout, the rollout decides. Otherwise every node runs the desired generation. */
function plannedNodes(plan: ServicePlan, at: Place, facts: NodeFacts): PlannedNode[] {
  const { rollout, generation } = plan
  if (isKeptStopped(rollout)) return []
  const isRollingOut = rollout.state === 'running'
  const current = new Map(plan.nodes.map((node) => [node.nodeId, node]))
  const inRollout = new Map(rollout.nodes.map((node) => [node.nodeId, node.generation]))
  const generations = new Map<NodeId, number>()
  for (const nodeId of at.nodes.keys()) {
    // A running service keeps running even if a dependency disappears.
    const steady = current.has(nodeId) || at.heldBy === undefined ? generation : undefined
    const due = isRollingOut ? inRollout.get(nodeId) : steady
    if (due !== undefined) generations.set(nodeId, due)
  }
  const isForward = isRollingOut && !rollout.isReturning
  // An update that cannot be placed anywhere must not stop the running version.
  const isStuck = isForward && at.nodes.size === 0
  const deployment = deploymentOf(plan)
  const leaving = plan.nodes.filter(({ nodeId, generation: of }) => {
    const node = facts.present(nodeId)
    if (!node || (!isForward && of !== generation)) return false
    // Containers may keep serving while their engine hangs.
    const mayServe = hasLostEngine(node, deployment) && !node.engineOutage?.haveContainersExited
    return isStuck || mayServe || !isEligible(node, deployment)
  })
  // A singleton cannot become healthy while it still runs elsewhere, so it is handed over as soon as the new node has its bundle.
  const ready = (nodeId: NodeId): number =>
    deployment.isSingleton
      ? Number(facts.report(nodeId, plan.service)?.hasArtifact ?? 0)
      : facts.healthy(nodeId, plan.service)
  const healthy = new Map(
    [...at.nodes.keys(), ...(at.temporary?.keys() ?? [])].map((nodeId) => [nodeId, ready(nodeId)]),
  )
  // A rollout does not watch nodes with only temporary instances, so they run the last good generation. All at once allows no such mix.
  const good = !isForward ? generation : rollout.update.kind === 'all-at-once' ? undefined : rollout.from
  const temporary = neededTemporary(at.temporary ?? new Map(), { target: at.nodes, healthy })
  if (good === undefined) for (const nodeId of temporary.keys()) if (!generations.has(nodeId)) temporary.delete(nodeId)
  const retained = handOver({
    target: at.nodes,
    wanted: isStuck ? Number.POSITIVE_INFINITY : at.wanted,
    leaving: new Map(leaving.map(({ nodeId, instances }) => [nodeId, instances])),
    temporary,
    healthy,
    keepsUntilPlaced: new Set(
      leaving.map(({ nodeId }) => nodeId).filter((nodeId) => isStuck || facts.present(nodeId)?.isDraining),
    ),
  })
  for (const nodeId of retained.keys()) {
    if (!generations.has(nodeId)) generations.set(nodeId, current.get(nodeId)?.generation as number)
  }
  const planned = [...generations].map(([nodeId, of]) => ({
    nodeId,
    generation: of,
    instances: startsAlone(rollout) ? 1 : (at.nodes.get(nodeId) ?? 0) + (retained.get(nodeId) ?? 0),
  }))
  return withTemporary(planned, temporary, good).sort(byNodeId)
}

/** @param generation for nodes that have no other instances. If it is undefined, they get none */
function withTemporary(
  planned: readonly PlannedNode[],
  added: ReadonlyMap<NodeId, number>,
  generation: number | undefined,
): PlannedNode[] {
  const nodes = new Map(planned.map((node) => [node.nodeId, node]))
  for (const [nodeId, temporary] of added) {
    const node = nodes.get(nodeId) ?? (generation === undefined ? undefined : { nodeId, generation, instances: 0 })
    if (node) nodes.set(nodeId, { ...node, instances: node.instances + temporary, temporary })
  }
  return [...nodes.values()]
}

function jobPass(before: ServicePlan, at: Place, facts: NodeFacts, elapsedMs: number): PlanStep {
  const deployment = deploymentOf(before)
  const planned = new Map(before.nodes.map((node) => [node.nodeId, node]))
  // While a node executes a run, its assignment stays the same, so that a new generation does not interrupt the run.
  const generationOf = (nodeId: NodeId, runId: string | undefined): number => {
    const node = planned.get(nodeId)
    return runId !== undefined && node?.runId === runId ? node.generation : before.generation
  }
  const step = stepJob(before.job as JobPlan, {
    deployment,
    elapsedMs,
    wallMs: facts.input.wallMs,
    targets: new Set(at.nodes.keys()),
    isGone: (nodeId) => facts.isGone(nodeId),
    hasLostContainer: (nodeId) => {
      const node = facts.present(nodeId)
      return node?.engineOutage?.haveContainersExited === true && hasLostEngine(node, deployment)
    },
    planFailure: (nodeId) => facts.present(nodeId)?.planFailure,
    report: (nodeId) => facts.report(nodeId, before.service),
    generationOn: (nodeId) => generationOf(nodeId, jobRunOn(before.job as JobPlan, nodeId)),
    heldBy: at.heldBy,
  })
  const { job } = step
  const running = (job.run?.slots ?? []).filter(({ state }) => state === 'running').map(({ nodeId }) => nodeId)
  // A run finishes on its node, even if that node is being drained.
  const nodes = [...new Set([...at.nodes.keys(), ...running])].map((nodeId): PlannedNode => {
    const runId = jobRunOn(job, nodeId)
    return { nodeId, generation: generationOf(nodeId, runId), instances: 1, ...(runId !== undefined && { runId }) }
  })
  return { plan: withNodes({ ...before, job }, nodes.sort(byNodeId)), nextMs: step.nextMs }
}

function hasVolumesOrFolders(plan: ServicePlan): boolean {
  const deployment = deploymentOf(plan)
  return deployment.volumes !== undefined || usesNodeFolders(deployment)
}

/** Pins a service with volumes as soon as a node is told to run it or its release command, because either may write to them. */
function withVolumePlace(plan: ServicePlan, at: Place, facts: NodeFacts): ServicePlan {
  if (plan.data || !hasVolumesOrFolders(plan)) return plan
  const [[nodeId = plan.rollout.release?.nodeId, instances = 1] = []] = at.nodes
  const isUsed = plan.rollout.release?.nodeId === nodeId || plan.nodes.some((node) => node.nodeId === nodeId)
  if (nodeId === undefined || !isUsed) return plan
  const installation = facts.installation(nodeId)
  return { ...plan, data: [{ nodeId, instances, ...(installation !== undefined && { installation }) }] }
}

/** Records which nodes hold the service's data. For nodes on which the service is not running, the last known state is kept. */
function withData(plan: ServicePlan, facts: NodeFacts): ServicePlan {
  if (!plan.data && !facts.hasData(plan.service)) return plan
  const { data: before = [], nodes, service } = plan
  if (nodes.length === 0) return plan
  const known = new Map(before.map((place) => [place.nodeId, place]))
  // The place of volumes is decided, not reported, so it holds even while they are empty.
  const hasVolumes = hasVolumesOrFolders(plan)
  const places = hasVolumes
    ? before.map((place) => nodes.find(({ nodeId }) => nodeId === place.nodeId) ?? place)
    : nodes
  const data = places.flatMap((node) => dataOn(node, known.get(node.nodeId), facts, { service, hasVolumes }))
  const isSame = data.length === before.length && data.every((place, i) => isSameData(place, before[i]))
  if (isSame) return plan
  const { data: _, ...rest } = plan
  return { ...rest, ...(data.length > 0 && { data }) }
}

function dataOn(
  { nodeId, instances }: PlacedInstances,
  before: DataPlace | undefined,
  facts: NodeFacts,
  { service, hasVolumes }: { service: string; hasVolumes: boolean },
): DataPlace[] {
  const report = facts.report(nodeId, service)
  const installation = facts.installation(nodeId)
  if (!report || report.instances.length === 0) {
    if (!before) return []
    const { isLost: wasLost, ...place } = before
    if (report?.hasFoundData && installation !== undefined) return [{ ...place, instances, installation }]
    return [{ ...place, instances, ...((report ? report.lacksData : wasLost) && { isLost: true }) }]
  }
  if (!report.hasData && !hasVolumes) return []
  const own = hasVolumes && report.hasData && { hasOwnData: true as const }
  return [{ nodeId, instances, ...(installation !== undefined && { installation }), ...own }]
}

/** Returns the same plan if nothing has changed, which is the case for most services in most passes. */
function withNodes(plan: ServicePlan, nodes: readonly PlannedNode[]): ServicePlan {
  const isSame = nodes.length === plan.nodes.length && nodes.every((node, i) => isSameNode(node, plan.nodes[i]))
  const next = isSame ? plan : { ...plan, nodes }
  const deployments = deploymentsInUse(next)
  return deployments.length === plan.deployments.length ? next : { ...next, deployments }
}

function isSameNode(a: PlannedNode, b: PlannedNode | undefined): boolean {
  return isSamePlace(a, b) && a.generation === b?.generation && a.runId === b.runId && a.temporary === b.temporary
}

function isSamePlace(a: PlacedInstances, b: PlacedInstances | undefined): boolean {
  return a.nodeId === b?.nodeId && a.instances === b.instances
}

function isSameData(a: DataPlace, b: DataPlace | undefined): boolean {
  return (
    isSamePlace(a, b) && a.installation === b?.installation && a.isLost === b?.isLost && a.hasOwnData === b?.hasOwnData
  )
}

function byNodeId(a: PlannedNode, b: PlannedNode): number {
  return a.nodeId < b.nodeId ? -1 : 1
}

/** Fields that are recomputed in every pass. */
const MEASURED = new Set(['pendingMs', 'fetchingMs', 'healthyForMs', 'heldMs', 'waitMs', 'done', 'wanted', 'output'])

function isChanged(before: ServicePlan, after: ServicePlan): boolean {
  return before !== after && persistentState(before) !== persistentState(after)
}

function persistentState(plan: ServicePlan): string {
  const { generation, rollout, nodes, data, move, hasRunAfterMove, job, strays, replication, deployments } = plan
  const generations = deployments.map((deployment) => deployment.generation)
  return JSON.stringify(
    [
      { generation, generations, rollout, nodes, data, move, hasRunAfterMove, job, strays, replication },
      plan.formerStandbys,
      plan.bucketLayout,
    ],
    (key, value: unknown) => (MEASURED.has(key) ? undefined : value),
  )
}

interface IndexedReport {
  byService: ReadonlyMap<string, AssignmentReport>
  withData: readonly string[]
}

/** A report is immutable and is used by every pass until its node sends another. */
const indexedReports = new WeakMap<PlanReport, IndexedReport>()

function indexReport(report: PlanReport): IndexedReport {
  const found = indexedReports.get(report) ?? {
    byService: new Map(report.assignments.map((assignment) => [assignment.service, assignment])),
    withData: report.assignments.filter(({ hasData }) => hasData).map(({ service }) => service),
  }
  indexedReports.set(report, found)
  return found
}

/** Facts about the nodes, by name. */
class NodeFacts {
  readonly input: ReconcileInput
  readonly #nodes: ReadonlyMap<NodeId, PlanNode>
  readonly #reports = new Map<NodeId, ReadonlyMap<string, AssignmentReport>>()
  readonly #withData = new Set<string>()

  constructor(input: ReconcileInput) {
    this.input = input
    this.#nodes = new Map(input.nodes.map((node) => [node.nodeId, node]))
    for (const [nodeId, report] of input.reports) {
      if (!this.present(nodeId)) continue
      const { byService, withData } = indexReport(report)
      this.#reports.set(nodeId, byService)
      for (const service of withData) this.#withData.add(service)
    }
  }

  /** Whether any online node reports that it has data of the service. */
  hasData(service: string): boolean {
    return this.#withData.has(service)
  }

  node(nodeId: NodeId): PlanNode | undefined {
    return this.#nodes.get(nodeId)
  }

  isUp(nodeId: NodeId): boolean {
    return this.#nodes.get(nodeId)?.status === 'alive'
  }

  /** Returns the node if it is online. */
  present(nodeId: NodeId): PlanNode | undefined {
    const node = this.#nodes.get(nodeId)
    return node && isOnline(node) ? node : undefined
  }

  isDead(nodeId: NodeId): boolean {
    return (this.#nodes.get(nodeId)?.status ?? 'dead') === 'dead'
  }

  hasReported(nodeId: NodeId): boolean {
    return this.#reports.has(nodeId)
  }

  isGone(nodeId: NodeId): boolean {
    const node = this.#nodes.get(nodeId)
    return node === undefined || isGone(node)
  }

  report(nodeId: NodeId, service: string): AssignmentReport | undefined {
    return this.#reports.get(nodeId)?.get(service)
  }

  installation(nodeId: NodeId): string | undefined {
    return this.input.reports.get(nodeId)?.installation
  }

  /** Counts the healthy instances of any generation. */
  healthy(nodeId: NodeId, service: string): number {
    return healthyCount(this.report(nodeId, service), undefined)
  }
}
