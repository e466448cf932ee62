import type { NodeId } from '../../base/cluster/identity.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import type { FailureCause } from '../../base/services/failure-cause.ts'
import { parseUse, unreachableUse } from '../../base/services/uses.ts'
import type { Manifest } from '../../service/index.ts'
import type { AssignmentReport, Lease, PlanReport } from '../model.ts'
import { type RolloutStatus, type DeploymentStatus, visibleDeployment } from '../contract/deployment.ts'
import { deploymentOf, isKeptStopped, movePhase, type ServicePlan } from '../plan/index.ts'
import { stopFirstWarnings } from '../plan/free-connections.ts'
import { isPinnedToData, type LostDataAdvice } from '../plan/data-problem.ts'
import { usesDataOn } from '../plan/move.ts'
import type { DeploymentFeature, ObservedService, StatusPart } from './deployment-features.ts'
import type { PlacementStatus } from './reconciler.ts'
import { standbyOn } from '../../databases/contract/replication.ts'
import { mergePages } from '../../base/services/pages.ts'
import { storedPathsOf } from '../plan/kept-paths.ts'
import { removalNote, reportedOutsideData, rolloutWarnings } from './written/reported-data.ts'

export interface StatusInput {
  plan: ServicePlan
  /** Reports from the online nodes. */
  reports: ReadonlyMap<NodeId, PlanReport>
  drained: ReadonlySet<NodeId>
  placement: PlacementStatus
  advice?: LostDataAdvice
  features?: readonly DeploymentFeature[]
  group?: readonly string[] | undefined
  artifact?: ObservedService['artifact']
  manifest?: Pick<Manifest, 'data' | 'container' | 'exec'> | undefined
  /** Explains why a node cannot get the singleton's lease. */
  leaseObstacle?: (nodeId: NodeId) => string | undefined
  leases?: readonly Lease[]
  /** Whether a node without a report will send one in a moment. */
  isExpected?: (nodeId: NodeId) => boolean
}

/** One node's report on one service. */
interface NodeReport {
  nodeId: NodeId
  report: AssignmentReport
}

/** Builds a service's user-facing status: the desired state, the reported state and the reasons for any difference. */
export function serviceStatus(input: StatusInput): DeploymentStatus {
  const { plan, reports, manifest } = input
  const allReports = reportsOn(plan.service, reports)
  const ownReports = allReports.filter((each) => !isFromStandby(plan, each))

  // A feature may replace the planner's account of the placement, report outages, and add fields.
  const parts = featureParts(input, allReports)
  const placement = parts.find((part) => part.placement)?.placement ?? input.placement
  const outages = parts.flatMap((part) => part.outages ?? [])
  const featureFields: Partial<DeploymentStatus> = {}
  for (const { fields } of parts) Object.assign(featureFields, fields)

  const instances = ownReports.flatMap((each) => instanceStatuses(plan, each))
  const running = instances.filter(({ state }) => state === 'running')
  const outsideData = reportedOutsideData(reports, plan.service, storedPathsOf(deploymentOf(plan), manifest))
  const commandsOn = ownReports.filter(({ report }) => report.commands).map(({ nodeId }) => nodeId)

  // The order matters, because the first problem gives the status its cause.
  const leaseProblems = leaseProblemsOf(input, ownReports)
  const unreachable = unreachableUses(plan, ownReports, reports)
  const problems = [
    ...withCause('deploy', keptStopped(plan)),
    ...withCause(placementCause(placement), placement.problems),
    ...withCause('data', outages),
    ...withCause('lease', leaseProblems),
    ...ownReports.flatMap(({ nodeId, report }) => problemsOf(nodeId, report)),
    ...withCause('dependency', unreachable),
  ]

  return withoutUndefined<DeploymentStatus>({
    deployment: visibleDeployment(deploymentOf(plan)),
    healthy: running.filter(({ health }) => health === 'healthy').length,
    running: running.length,
    wanted: plan.job ? placement.wanted : stillWanted(plan.service, placement.wanted, reports),
    instances,
    finishing: unlessEmpty(ownReports.flatMap(finishingInstances)),
    container: manifest?.container && { image: manifest.container.image },
    rollout: rolloutStatus(plan, reports),
    pages: mergePages(ownReports.flatMap(({ report }) => report.pages ?? [])),
    problems: problems.map(({ text }) => text),
    cause: problems[0]?.cause,
    unreachableUses: unlessEmpty(unreachable),
    data: dataStatus(plan, placement),
    stays: unlessEmpty(nodesWithStuckDrain(input, ownReports)),
    group: input.group,
    move: moveStatus(plan, reports),
    ...featureFields,
    hold: plan.hold,
    lastMove: plan.lastMove,
    strays: plan.strays && [...plan.strays],
    unusedDataOn: manifest?.data === 'ephemeral' ? undefined : unlessEmpty(nodesWithUnusedData(plan, reports)),
    outsideData: unlessEmpty(outsideData),
    removalNote: removalNote(outsideData),
    leaseProblem: leaseProblems[0],
    leasedTo: offlineLeaseHolder(input),
    commandsOn: unlessEmpty(commandsOn),
    job: jobStatus(plan),
  })
}

function unlessEmpty<Item>(items: Item[]): Item[] | undefined {
  return items.length > 0 ? items : undefined
}

/** Whether a report describes a copy of a database other than its primary. Such copies do not count as instances. */
function isFromStandby({ data, nodes }: ServicePlan, { nodeId, report }: NodeReport): boolean {
  if (!report.replica) return false
  return data?.[0]?.nodeId !== nodeId && nodes[0]?.nodeId !== nodeId
}

/** Asks each feature what it adds to the status. */
function featureParts(input: StatusInput, allReports: readonly NodeReport[]): StatusPart[] {
  const { plan, placement, reports, features = [], isExpected = () => false } = input
  const observed: ObservedService = {
    plan,
    artifact: input.artifact,
    placement,
    reports,
    reportOf: (nodeId) => allReports.find((each) => each.nodeId === nodeId)?.report,
    isOnline: (nodeId) => reports.has(nodeId) || isExpected(nodeId),
    bestSourceText: () => input.advice?.bestSourceText(plan.service),
  }
  return features.flatMap((feature) => feature.status?.(observed) ?? [])
}

function instanceStatuses(plan: ServicePlan, { nodeId, report }: NodeReport): DeploymentStatus['instances'] {
  return report.instances.map(({ id, generation = 0, state, health, restarts, reason, ports }) => {
    const version = versionOf(plan, generation)
    return withoutUndefined({ nodeId, id, version, generation, state, health, restarts, reason, ports })
  })
}

function finishingInstances({ nodeId, report }: NodeReport): NonNullable<DeploymentStatus['finishing']> {
  return (report.finishing ?? []).map(({ id, tasks, calls }) => ({ nodeId, id, tasks, calls }))
}

function placementCause({ dataProblem, wanted }: PlacementStatus): FailureCause {
  if (dataProblem) return 'data'
  // With no instances to place, the planner's only other objection is a restore that has not been confirmed.
  return wanted === 0 ? 'recovery' : 'placement'
}

function leaseProblemsOf({ leaseObstacle }: StatusInput, ownReports: readonly NodeReport[]): string[] {
  const waiting = ownReports.filter(({ report }) => report.waitsForLease)
  return waiting.map(({ nodeId }) => {
    const obstacle = leaseObstacle?.(nodeId) ?? 'waiting for other nodes to renew its singleton lease'
    return `${nodeId}: ${obstacle}`
  })
}

/** Finds an offline node whose lease for the service or its group has no witnesses, and therefore never expires. */
function offlineLeaseHolder({ plan, group, reports, leases = [] }: StatusInput): NodeId | undefined {
  const services = group ?? [plan.service]
  const lease = leases.find(
    ({ service, holder, witnesses }) => witnesses.length === 0 && !reports.has(holder) && services.includes(service),
  )
  return lease?.holder
}

function dataStatus({ data }: ServicePlan, { dataProblem }: PlacementStatus): DeploymentStatus['data'] {
  if (!data) return undefined

  const nodeIds = data.map(({ nodeId }) => nodeId)
  const lostOn = data.filter(({ isLost }) => isLost).map(({ nodeId }) => nodeId)
  return withoutUndefined({ nodeIds, lostOn: unlessEmpty(lostOn), problem: dataProblem })
}

/** Returns the drained nodes that the service cannot leave. */
function nodesWithStuckDrain({ plan, placement, drained }: StatusInput, ownReports: readonly NodeReport[]): NodeId[] {
  // A job never blocks a drain, because it exits on its own.
  if (plan.job) return []

  // A drain counts as stuck only if there is a problem. Otherwise the replacement instances are still starting.
  const failsToStart = ownReports.some(({ report }) => report.hasArtifact && report.failure !== undefined)
  const isCrashing = ownReports.some(({ report }) => report.instances.some(keepsCrashing))
  const isStuck = placement.problems.length > 0 || failsToStart || isCrashing
  if (!isStuck) return []

  return plan.nodes.map(({ nodeId }) => nodeId).filter((nodeId) => drained.has(nodeId))
}

/** Returns the nodes that hold data of a service that now has its place elsewhere. The two nodes of a move are left to that move. */
function nodesWithUnusedData(plan: ServicePlan, reports: StatusInput['reports']): NodeId[] {
  if (!isPinnedToData(deploymentOf(plan)) || (plan.nodes.length === 0 && !plan.data)) return []
  const found: NodeId[] = []
  for (const [nodeId, { unusedData }] of reports) {
    if (nodeId === plan.move?.from || nodeId === plan.move?.to || standbyOn(plan.replication, nodeId)) continue
    if (plan.formerStandbys?.includes(nodeId) || plan.formerCopies?.includes(nodeId)) continue
    const isUnused = unusedData?.some(
      ({ service, kind }) => service === plan.service && (kind === 'unfinished-move' || !usesDataOn(plan, nodeId)),
    )
    if (isUnused) found.push(nodeId)
  }
  return found
}

/** Reports are immutable, and listing the services would otherwise search every report once for each service. */
const indexes = new WeakMap<PlanReport, ReadonlyMap<string, AssignmentReport[]>>()

/** Returns each node's report on one service. */
function reportsOn(service: string, reports: StatusInput['reports']): NodeReport[] {
  const found = []
  for (const [nodeId, whole] of reports) {
    const index = indexes.get(whole) ?? Map.groupBy(whole.assignments, (report) => report.service)
    indexes.set(whole, index)
    for (const report of index.get(service) ?? []) found.push({ nodeId, report })
  }
  return found
}

/** Returns how many of the placed instances should be running. A set-up container that has finished should not. */
export function stillWanted(service: string, placed: number, reports: StatusInput['reports']): number {
  const instances = reportsOn(service, reports).flatMap(({ report }) => report.instances)
  return Math.max(0, placed - instances.filter(({ isComplete }) => isComplete).length)
}

/** Lists the uses whose target is not running at all. If there are none, lists the uses that a node has failed to reach. */
function unreachableUses(
  plan: ServicePlan,
  ownReports: readonly NodeReport[],
  reports: StatusInput['reports'],
): string[] {
  const { uses = {}, isStopped } = deploymentOf(plan)
  if (isStopped) return []
  const down = Object.entries(uses).flatMap(([name, target]) => {
    const { service } = parseUse(target)
    const isRunning = reportsOn(service, reports).some(({ report }) =>
      report.instances.some(({ state }) => state === 'running'),
    )
    return isRunning
      ? []
      : unreachableUse(name, target, `${service} is not running on any online node. See p2p why ${service}`)
  })
  if (down.length > 0) return down
  return ownReports.flatMap(({ nodeId, report }) => (report.unreachableUses ?? []).map((text) => `${nodeId}: ${text}`))
}

function moveStatus(plan: ServicePlan, reports: StatusInput['reports']): DeploymentStatus['move'] {
  if (!plan.move) return undefined
  const { service } = plan
  const { carries: _carries, ...move } = plan.move
  const [source, target] = [move.from, move.to].map((nodeId) =>
    reports.get(nodeId)?.assignments.find((report) => report.service === service),
  )
  const copiedBytes = target?.move?.id === move.id ? Math.min(target.move.copiedBytes, move.sizeBytes) : 0
  if (move.state !== 'copying') return { ...move, copiedBytes }
  const phase = movePhase(move, source, target)
  const needed = phase === 'starting' ? [move.to] : [move.from, move.to]
  const absent = needed.find((nodeId) => !reports.has(nodeId))
  const busy = source?.commands ? move.from : target?.commands ? move.to : undefined
  const reason =
    (absent && `${absent} is not responding`) ??
    (phase !== 'starting' && busy ? `a p2p exec command is still running on ${busy}` : target?.failure)
  return { ...move, copiedBytes, phase, ...(reason !== undefined && { reason }) }
}

export function rolloutStatus(plan: ServicePlan, reports?: StatusInput['reports']): RolloutStatus {
  const { service, rollout } = plan
  const warnings = [...stopFirstWarnings(service, rollout), ...(reports ? rolloutWarnings(reports, plan) : [])]
  const { to, fromVersion, toVersion, state, reason, done, wanted, nodes, startedAtMs, endedAtMs } = rollout
  return {
    service,
    generation: to,
    fromVersion,
    toVersion,
    state,
    reason,
    ...(rollout.release && { release: releaseCommandStatus(rollout.release) }),
    ...(rollout.pages && { pages: rollout.pages }),
    ...(warnings.length > 0 && { warnings }),
    done,
    wanted,
    nodes: nodes.map((node) => ({
      nodeId: node.nodeId,
      // The planner counts a node as starting from the moment that it is assigned, but the node fetches first.
      state:
        node.state === 'starting' && node.generation === to && node.pendingMs + node.fetchingMs === 0
          ? 'fetching'
          : node.state,
      ...(node.reason !== undefined && { reason: node.reason }),
    })),
    startedAtMs,
    endedAtMs,
  }
}

function releaseCommandStatus(
  run: NonNullable<ServicePlan['rollout']['release']>,
): NonNullable<RolloutStatus['release']> {
  const { id: _id, timeoutMs: _timeoutMs, pendingMs: _pendingMs, ...status } = run
  return status
}

/** Explains that the first version failed and there is nothing to roll back to. */
function keptStopped({ service, rollout }: ServicePlan): string[] {
  if (!isKeptStopped(rollout)) return []
  const { toVersion, reason = 'it failed' } = rollout
  return [
    `${toVersion} remains stopped: ${reason}. Deploy a fixed version, or run p2p start ${service} to retry this one`,
  ]
}

function withCause(cause: FailureCause | undefined, texts: readonly string[]) {
  return texts.map((text) => ({ cause, text }))
}

function problemsOf(nodeId: NodeId, report: AssignmentReport) {
  const { service, failure, waitsFor, isStoppedHere } = report
  const failing = report.instances.filter((reports) => reports.health === 'failing' || keepsCrashing(reports))
  return [
    ...withCause(report.failureCause, failure === undefined ? [] : [`${nodeId}: ${failure}`]),
    ...withCause(
      'dependency',
      waitsFor === undefined ? [] : [`${nodeId}: waiting for service ${waitsFor}: deploy or start it`],
    ),
    ...withCause(
      'stopped',
      isStoppedHere ? [`${nodeId}: stopped by a user: run p2p start ${service} --node ${nodeId}`] : [],
    ),
    ...withCause(
      'exit',
      failing.map(
        ({ id, state, reason }) =>
          `${nodeId}: ${id} ${PROBLEM_TEXTS[state] ?? 'is unhealthy'}${reason ? `: ${reason}` : ''}`,
      ),
    ),
  ]
}

/** Describes a failing instance by its state. */
const PROBLEM_TEXTS: Readonly<Record<string, string>> = {
  backoff: 'keeps crashing',
  failed: 'has failed',
  stopped: 'has stopped',
}

/** Number of restarts after which crashes are reported as a problem. */
const PROBLEM_RESTARTS = 3

/** Whether an instance has failed or keeps crashing. */
function keepsCrashing({ state, restarts }: { state: string; restarts: number }): boolean {
  return state === 'failed' || (state === 'backoff' && restarts >= PROBLEM_RESTARTS)
}

/** After a deploy, the instance of a job keeps its earlier generation until the next run, which will use the current version. */
function versionOf(plan: ServicePlan, processGeneration: number): string {
  const found = plan.deployments.find((deployment) => deployment.processGeneration === processGeneration)
  return (found ?? (plan.job && deploymentOf(plan)))?.version ?? 'unknown'
}

function jobStatus({ job }: ServicePlan): DeploymentStatus['job'] {
  if (!job) return undefined
  const inProgress = (job.run?.slots ?? []).filter(({ state }) => state === 'running')
  const [first] = inProgress
  return {
    nextRunMs: job.nextRunMs,
    ...(first && job.leftOut !== undefined && { leftOut: { runs: job.leftOut, sinceMs: first.startedAtMs } }),
    runs: [
      ...inProgress.map(({ nodeId, startedAtMs }) => ({ atMs: startedAtMs, nodeId, state: 'running' as const })),
      ...job.ended.map(({ runId: _runId, ...attempt }) => attempt),
    ],
    ...(job.run?.slots.some(({ state }) => state === 'waiting') && { isRetried: true as const }),
  }
}
