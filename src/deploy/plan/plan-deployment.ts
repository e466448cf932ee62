import type { MethodDescriptor } from '../../service/index.ts'
import {
  type Deployment,
  type DeployPlan,
  type DeployRequest,
  isForceable,
  type UpdateStrategy,
} from '../contract/deployment.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import {
  type Incompatibilities,
  incompatibilities,
  METHOD_REMOVED,
  type MethodChange,
  NO_LONGER_PUBLIC,
} from './compatibility/incompatibilities.ts'
import { type BrokenMethod, taskChanges } from './compatibility/task-changes.ts'
import { type TaskEvidence, type TaskVerdict, taskVerdict } from './compatibility/task-verdict.ts'
import { scheduleProblem } from '../../base/text/cron.ts'
import { startOrder, neededBy } from './dependencies.ts'
import { diffDeployments } from './diff-deployments.ts'
import { type LostDataAdvice, withBestRemedy } from './data-problem.ts'
import { place } from './place.ts'
import { AWAY_GRACE_MS, type PlanNode, isEligible } from './plan-node.ts'
import { type DataPlace, deploymentOf, placedInstances, type ServicePlan } from './service-plan.ts'
import { usedServices } from './uses.ts'
import { promisesCompatibility, versionGoesBackwards } from './version.ts'
import { isPlacedAlike } from './placement-cache.ts'

export interface PlanDeploymentInput {
  advice?: LostDataAdvice | undefined
  next: Deployment
  /** Plans of all services. */
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** Whether the planner's last pass placed the service without problems, and `plans` would not change that. */
  isPlaced?: boolean | undefined
  /** Where the service has to run because of data that it does not use yet. */
  dataPlace?: DataPlace | undefined
  /**
   * Names of all services in the cluster, including services that were not installed with `p2p deploy`. A deployment may depend on any of
   * them.
   */
  services: ReadonlySet<string>
  /** Methods of the current and next versions; undefined if they are unknown and cannot be compared. */
  methods: { before: readonly MethodDescriptor[] | undefined; after: readonly MethodDescriptor[] | undefined }
  /** Returns a method's recent external callers, as service names, `program:<name>` or `person:<name>`. */
  callersOf(method: string): readonly string[]
  /** The calls that end with the same change, and so cannot break. */
  endingCalls?: DeployRequest['endingCalls']
  /** Absent if the service has no tasks. */
  taskUse?: TaskEvidence | undefined
  /** If true, refusals that can be overridden become warnings. */
  force: boolean
}

/** Reasons to refuse a deployment. `force` overrides the first three. */
export type RefusalCode =
  | 'VERSION_BACKWARDS'
  | 'INCOMPATIBLE'
  | 'NO_PLACE'
  | 'DEPENDENCY_UNKNOWN'
  | 'DEPENDENCY_CYCLE'
  | 'SCHEDULE_INVALID'
  | 'UPDATE_INVALID'

interface Refusal {
  code: RefusalCode
  message: string
}

/** Previews a deployment: its changes and any reasons to reject it. Has no side effects. */
export function planDeployment(input: PlanDeploymentInput): DeployPlan {
  const { next, plans, methods, force } = input
  const plan = plans.find(({ service }) => service === next.service)
  const before = plan && deploymentOf(plan)
  const found: Incompatibilities =
    methods.before && methods.after
      ? incompatibilities(methods.before, methods.after, (method) => input.callersOf(method))
      : { breaking: [], unclear: [] }
  const verdicts = taskVerdicts(input)
  const { moves, problems, isNowhere } = unchangedPlacement(input, plan) ?? placementOf(input)
  const all = [
    ...versionRefusals(before, next),
    ...compatibilityRefusals(found.breaking.map((change) => withAffectedCallers(change, input))),
    ...verdicts.flatMap(({ refusal }) => (refusal ? { code: 'INCOMPATIBLE' as const, message: refusal } : [])),
    ...(isNowhere ? [{ code: 'NO_PLACE' as const, message: problems.join(' ') }] : []),
    ...dependencyRefusals(input),
    ...ruleRefusals(next),
  ]
  const overridden = force ? all.filter(isForceable) : []
  return {
    service: next.service,
    fromVersion: before?.version,
    toVersion: next.version,
    changes: diffDeployments(before, next),
    nodes: moves.map(({ nodeId, from, to }) => ({
      nodeId,
      from,
      to,
      replaces: from > 0 && to > 0 && before?.processGeneration !== next.processGeneration,
    })),
    incompatible: found.breaking,
    refusals: all.filter((refusal) => !overridden.includes(refusal)),
    warnings: [
      ...overridden.map(({ message }) => message),
      ...(isNowhere ? [] : problems),
      ...verdicts.flatMap(({ warning }) => warning ?? []),
      ...found.breaking
        .filter(({ callers }) => callers.every(isUser))
        .filter(({ method, what }) => !verdicts.some((each) => each.method === method && each.findings.includes(what)))
        .map((change) => `${change.method}: ${change.what}; ${harmlessUse(change, input)}`),
      ...found.unclear.map(({ method, what }) => `${method}: ${what}`),
      ...versionWarnings(before, next, found),
    ],
  }
}

/** Returns a verdict on each change that affects tasks or events. */
function taskVerdicts({ next, methods, taskUse }: PlanDeploymentInput): (TaskVerdict & BrokenMethod)[] {
  if (!taskUse || !methods.before || !methods.after) return []
  return taskChanges(methods.before, methods.after)
    .map((change) => ({ ...change, ...taskVerdict(next.service, change, taskUse) }))
    .filter(({ refusal, warning }) => refusal ?? warning)
}

/** Says why a breaking change is not refused. */
function harmlessUse({ method, callers }: MethodChange, { methods, taskUse }: PlanDeploymentInput): string {
  if (callers.length > 0) return `it has only been called manually, by ${list(callers)}, in the last few days`

  const handlesEvents = methods.before?.some(({ name, topics }) => name === method && topics)
  return handlesEvents || taskUse?.hasRunOwnTask(method)
    ? 'only its own tasks and events use it'
    : 'it has not been called in the last few days'
}

interface Move {
  nodeId: string
  from: number
  to: number
}

interface PlannedMoves {
  moves: Move[]
  problems: string[]
  isNowhere: boolean
}

/** New code for a service that runs undisturbed stays where it is, which saves placing the whole cluster. */
function unchangedPlacement(
  { next, nodes, dataPlace, isPlaced }: PlanDeploymentInput,
  plan: ServicePlan | undefined,
): PlannedMoves | undefined {
  if (!isPlaced || dataPlace || plan?.rollout.state !== 'succeeded' || plan.move) return undefined
  if (!isPlacedAlike(deploymentOf(plan), next) || plan.nodes.length === 0) return undefined

  const isUndisturbed = plan.nodes.every(({ nodeId, temporary }) => {
    const node = nodes.find((each) => each.nodeId === nodeId)
    return !temporary && node?.status === 'alive' && !node.engineOutage && isEligible(node, next)
  })
  const moves = plan.nodes.map(({ nodeId, instances }) => ({ nodeId, from: instances, to: instances }))
  const isComplete = moves.reduce((sum, { to }) => sum + to, 0) === next.count
  return isUndisturbed && isComplete ? { moves, problems: [], isNowhere: false } : undefined
}

function placementOf({ next, plans, nodes, dataPlace, advice }: PlanDeploymentInput): PlannedMoves {
  const others = plans.filter(({ service }) => service !== next.service)
  const deployments = [...others.map((plan) => deploymentOf(plan)), next]
  const placed = dataPlace
    ? [...placedInstances(others), { ...dataPlace, service: next.service, data: 'there' as const }]
    : placedInstances(plans)
  // The rollout waits for an engine that has just stopped, and moves the service if the engine stays down.
  const later = nodes.map((node) =>
    node.engineOutage ? { ...node, engineOutage: { ...node.engineOutage, forMs: AWAY_GRACE_MS } } : node,
  )
  const ownPlacement = place({ deployments, nodes: later, placed }).services.at(-1)
  const to = ownPlacement?.nodes ?? new Map<string, number>()
  const current = plans.find(({ service }) => service === next.service)?.nodes ?? []
  const from = new Map(current.map(({ nodeId, instances, temporary = 0 }) => [nodeId, instances - temporary]))
  const nodeIds = [...new Set([...from.keys(), ...to.keys()])].sort()
  return {
    moves: nodeIds.map((nodeId) => ({ nodeId, from: from.get(nodeId) ?? 0, to: to.get(nodeId) ?? 0 })),
    problems: ownPlacement ? withBestRemedy(next.service, ownPlacement, advice).problems : [],
    isNowhere: to.size === 0 && !next.isStopped && next.count !== 0,
  }
}

function versionRefusals(before: Deployment | undefined, next: Deployment): Refusal[] {
  if (!before || !versionGoesBackwards(before.version, next.version)) return []
  const message = `Version ${next.version} is older than the running version ${before.version}. Use p2p rollback ${next.service} to roll back, or --force to deploy it anyway`
  return [{ code: 'VERSION_BACKWARDS', message }]
}

function withAffectedCallers(
  change: MethodChange,
  { next, plans, endingCalls = [] }: PlanDeploymentInput,
): MethodChange {
  const isEnding = (caller: string): boolean =>
    endingCalls.some((call) => call.caller === caller && call.method === change.method)
  const isSibling = (caller: string): boolean =>
    next.project !== undefined &&
    plans.some((plan) => plan.service === caller && deploymentOf(plan).project === next.project)

  const callers = change.callers.filter(
    (caller) => !isEnding(caller) && !(change.what === NO_LONGER_PUBLIC && isSibling(caller)),
  )
  return { ...change, callers }
}

function compatibilityRefusals(breaking: readonly MethodChange[]): Refusal[] {
  return breaking
    .filter(({ callers }) => !callers.every(isUser))
    .map(({ method, what, callers }) => ({
      code: 'INCOMPATIBLE',
      message: `${method}: ${what}, but ${list(callers.filter((caller) => !isUser(caller)))} called it in the last few days. Keep the old method alongside the new one, ${what === METHOD_REMOVED ? `list ${method} in the former names of the new one (formerNames), ` : ''}or use --force`,
    }))
}

/** Whether the caller is a user. Users who call a method by hand can adapt to a change, whereas services and service accounts would break. */
function isUser(caller: string): boolean {
  return caller.startsWith('person:')
}

/** Maximum number of callers named in one sentence. */
const NAMED_MAX = 5

function list(callers: readonly string[]): string {
  const names = callers.slice(0, NAMED_MAX).map((caller) => caller.replace(/^(person|program):/, ''))
  const more = callers.length - names.length
  return [...names, ...(more > 0 ? [`${more} more`] : [])].join(', ').replace(/, ([^,]*)$/, ' and $1')
}

function dependencyRefusals({ next, plans, services }: PlanDeploymentInput): Refusal[] {
  if (next.dependsOn.length === 0 && usedServices(next).length === 0) return []
  const refusals: Refusal[] = []
  for (const { service } of next.dependsOn) {
    const isKnown = services.has(service) || plans.some((plan) => plan.service === service) || service === next.service
    if (isKnown) continue
    refusals.push({
      code: 'DEPENDENCY_UNKNOWN',
      message: `It depends on ${service}, which is not deployed or running on any node. Deploy ${service} first`,
    })
  }

  // A new cycle must pass through this service, so only what it needs matters.
  const reached = new Map([[next.service, next]])
  for (const deployment of reached.values()) {
    for (const name of neededBy(deployment).filter((each) => !reached.has(each))) {
      const plan = plans.find(({ service }) => service === name)
      if (plan) reached.set(name, deploymentOf(plan))
    }
  }
  const found = startOrder(
    [...reached.values()].map((deployment) => ({
      service: deployment.service,
      dependsOn: [...deployment.dependsOn, ...usedServices(deployment).map((service) => ({ service, healthy: false }))],
    })),
  )
  if ('cycle' in found) {
    const message = `Dependency cycle: ${found.cycle.join(' → ')}. Remove one of the dependencies`
    refusals.push({ code: 'DEPENDENCY_CYCLE', message })
  }
  return refusals
}

function ruleRefusals({ job, update }: Deployment): Refusal[] {
  const refusals: Refusal[] = []
  const problem = job?.kind === 'cron' ? scheduleProblem(job.schedule, job.timeZone) : undefined
  if (problem !== undefined) refusals.push({ code: 'SCHEDULE_INVALID', message: `Invalid schedule: ${problem}` })
  const invalid = updateProblem(update)
  if (invalid !== undefined) refusals.push({ code: 'UPDATE_INVALID', message: invalid })
  return refusals
}

function updateProblem(update: UpdateStrategy): string | undefined {
  if (update.kind === 'all-at-once') return undefined
  if (!isPositive(update.batch)) return `Invalid batch size ${update.batch}: expected 1 or more`
  if (update.kind === 'canary' && !isPositive(update.nodes))
    return `Invalid number of canary nodes ${update.nodes}: expected 1 or more`
  return undefined
}

function isPositive(value: number): boolean {
  return Number.isInteger(value) && value >= 1
}

function versionWarnings(before: Deployment | undefined, next: Deployment, { breaking }: Incompatibilities): string[] {
  if (!before) return []
  const warnings: string[] = []
  // A project's deploys are told apart by their commits.
  const isReused = before.version === next.version && before.artifact !== next.artifact && next.project === undefined
  if (isReused && next.version !== UNVERSIONED) {
    warnings.push(
      `Version ${next.version} was already deployed with different files. Use a new version number for each change`,
    )
  }
  if (breaking.length > 0 && promisesCompatibility(before.version, next.version)) {
    warnings.push(
      `${next.version} has breaking changes, but its version number implies compatibility with ${before.version}. Increase the ${before.version.startsWith('0.') ? 'minor' : 'major'} version`,
    )
  }
  return warnings
}
