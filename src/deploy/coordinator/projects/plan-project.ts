import { parseUse, usesMethods } from '../../../base/services/uses.ts'
import type { ComparisonRow } from '../../contract/comparison.ts'
import type { ChangeEffect } from '../../contract/undo-verdict.ts'
import type { Deployment, DeployPlan } from '../../contract/deployment.ts'
import { keepsFile, type ProjectPlan, type ProjectRequest, type RequestedService } from '../../contract/project.ts'
import type { CallOrder } from '../../plan/call-order.ts'
import { deploymentOf, isKeptStopped, type ServicePlan } from '../../plan/index.ts'
import type { PlannedStep } from '../operations/operation.ts'
import { assumedPlan } from '../prepare-deployment.ts'
import { type PlannedScope, planScope } from '../scopes/plan-scope.ts'
import { namesIn } from '../variables/inheritance.ts'
import { variableSetOf } from '../variables/stored-variables.ts'
import { withEmptyStart } from '../volume-checks.ts'
import { plannedRemovalWarnings } from '../written/reported-data.ts'
import { compareStates, settingRow } from './compare-states.ts'
import { missingSecrets } from './generated-secrets.ts'
import { leftServices } from './left-services.ts'
import { NO_CHANGE, planService, predecessorsOf, type ProjectPlanning } from './plan-service.ts'
import { callOrderRemarks, planCallOrder } from './planned-calls.ts'
import type { ProjectPart } from './project-features.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { projectRefusals, pruneRefusals } from './project-refusals.ts'
import { serviceDenials } from './project-rights.ts'
import { inOrder, ownedServices, plansOf } from './project-services.ts'
import { currentState, deploymentIn, type ProjectState, withoutServices, withService } from './project-state.ts'
import { isScheduled, withJobHandover, withShrinkingFirst } from './project-steps.ts'
import { findEmptyStarts } from './replaced-data.ts'
import { runningRevision } from './revisions.ts'
import { needsRollout, rolloutStep } from './rollout-steps.ts'
import { withUndoRows } from '../trials/undo-mode.ts'
import { effectsOfRequest } from '../undo/change-effects.ts'
import { withUndoVerdict } from '../undo/plan-undo.ts'
import { withUpdateRows } from './update-request.ts'

export interface PlannedProject extends Pick<PlannedScope, 'recordOf'> {
  plan: ProjectPlan
  current: ProjectState
  /** It still has the current hosts. The gateway plans their changes, because it knows who may route what. */
  next: ProjectState
  effects: ChangeEffect[]
  /** These and the features' steps carry out the plan, unless it has refusals. */
  rollouts: PlannedStep[]
  /** The services that have left the file, and stop once every rollout has succeeded. */
  stopped: string[]
  parts: ProjectPart[]
  replacedData: string[]
  /** All the cluster's services afterwards. */
  plans: readonly ServicePlan[]
}

/** The result of planning the services that a request lists. */
interface ListedServices extends Pick<PlannedProject, 'current' | 'next' | 'rollouts' | 'plans'> {
  previews: DeployPlan[]
  deployments: Deployment[]
}

/** Works out a project's next state, how it differs from the current one, and the steps to it. Has no side effects. */
export async function planProject(needs: ProjectNeeds, request: ProjectRequest): Promise<PlannedProject> {
  const { project, confinement } = request
  const planning = beginPlanning(needs, request)
  const { unlisted } = planning
  const pruned = request.prune ? unlisted : []

  const listed = await planListedServices(planning)
  const { current, previews } = listed
  const next = { ...withoutServices(listed.next, pruned), variables: request.variables ?? current.variables }
  const plans = listed.plans.filter(({ service }) => !pruned.includes(service))

  // A caller who is denied must not learn about the project's data or its use of resources.
  const isDenied = previews.some(({ refusals }) => refusals.some(({ code }) => code === 'P2P_RPC_ACCESS_DENIED'))
  const replacedData = isDenied ? [] : await refuseEmptyStarts(planning, listed)
  const limited = needs.limitChecks.check({
    project,
    original: request.preview?.project,
    deployments: isDenied ? [] : listed.deployments,
    removed: pruned,
  })

  const ownPlans = plans.filter(({ service }) => deploymentIn(next, service))
  const parts = planning.planners.map((planner) => planner.finish(ownPlans))
  const jobs = planJobHandover(planning, listed.deployments)
  const stopped = leftServices(planning, listed).filter((service) => !jobs.leaving.includes(service))
  const scoped = await planScope(needs, request, { deployments: next.deployments, pruned: isDenied ? [] : pruned })

  const plan: ProjectPlan = {
    project,
    services: withTaskNotes(needs, listed, scoped.notes),
    unlisted: keepsFile(request) ? [] : unlisted,
    warnings: [
      ...parts.flatMap((part) => part.warnings ?? []),
      ...(confinement?.warnings ?? []),
      ...jobs.warnings,
      ...stopped.map(
        (service) =>
          `${service} will be stopped, because it is no longer in the file. To keep it running: p2p start ${service}`,
      ),
      ...scoped.warnings,
      ...plannedRemovalWarnings(needs.reports(), isDenied ? [] : pruned),
      ...rehearsalWarnings(planning),
    ],
    refusals: [
      ...(confinement?.refusals ?? []),
      ...limited.refusals,
      ...parts.flatMap((part) => part.refusals ?? []),
      ...scoped.refusals,
      ...projectRefusals(needs, request),
      ...pruneRefusals(request, unlisted, listed.plans),
    ],
    backups: [],
  }
  for (const part of parts) Object.assign(plan, part.plan)
  const effects = effectsOfRequest(needs, request, current, next)
  const rows = [...comparisonOf(planning, plan, current, next), ...stopped.map(stopRow), ...scoped.rows]
  plan.comparison = withUndoRows(rows, request, needs.records.revisions(project), effects)
  if (!isDenied) Object.assign(plan, withUndoVerdict(needs, request, plan, { current, next }))

  const rollouts = withShrinkingFirst(withJobHandover(listed.rollouts, jobs.starting, jobs.leaving), limited)
  return { plan, current, next, effects, rollouts, stopped, parts, replacedData, plans, recordOf: scoped.recordOf }
}

function beginPlanning(needs: ProjectNeeds, request: ProjectRequest): ProjectPlanning {
  const { project, services } = request
  const values = [request, ...services].flatMap(({ secretValues = [] }) => secretValues)
  const changed = values.filter(({ name, value }) => !needs.secrets.isLatest(name, value))
  return {
    needs,
    request,
    planners: needs.features.map((feature) => feature.plan(request)),
    running: runningRevision(needs.records.revisions(project), plansOf(project, needs.state.plans()))?.revision,
    unlisted: ownedServices(needs, project).filter((name) => !services.some(({ service }) => service === name)),
    variables: variableSetOf(needs, project, { own: request.variables, original: request.preview?.project }),
    newSecrets: [...changed, ...missingSecrets(needs, services)].map(({ name }) => name),
  }
}

function rehearsalWarnings({ needs, request, running, variables }: ProjectPlanning): string[] {
  if (request.preview && request.precedesDeploy) {
    const { project } = request.preview
    const lacking = namesIn(variableSetOf(needs, project)).filter((name) => !namesIn(variables).includes(name))
    const fix = `If it needs them, run: p2p env set ${project} --previews NAME=VALUE`
    return lacking.length > 0
      ? [`The rehearsal lacks these variables of ${project}: ${lacking.join(', ')}. ${fix}`]
      : []
  }

  const isDropped = running?.rehearsed && !request.rehearses && !request.rollback && !keepsFile(request)
  return isDropped ? ['The file no longer has "rehearse: true", so this change and later ones are not rehearsed'] : []
}

/** Plans each service as if those before it were deployed. */
async function planListedServices(planning: ProjectPlanning): Promise<ListedServices> {
  const { needs, request } = planning
  const { state, secrets, records, clock } = needs
  const rights = { request, record: records.get(request.project), projects: projectNames(needs), state, secrets }
  const current = withAdoptedServices(planning)
  const listed: ListedServices = {
    current,
    next: current,
    plans: state.plans(),
    previews: [],
    deployments: [],
    rollouts: [],
  }

  const isReversed = changesClientsFirst(planning)
  const { ordered, calls } = await orderServices(planning, isReversed)
  for (const wanted of ordered) {
    const { service } = wanted
    const denials = serviceDenials(wanted, rights)
    if (denials.length > 0) {
      listed.previews.push({ ...NO_CHANGE, service, refusals: denials })
      continue
    }

    const replaces = predecessorsOf(planning, wanted)
    if (request.prune) listed.plans = listed.plans.filter((plan) => !replaces.includes(plan.service))
    const follows = calls.precedences.flatMap(({ first, second }) => (second === service ? first : []))
    const planned = await planService(planning, wanted, listed.plans, { replaces, follows })
    listed.previews.push(withRemarks(planned.preview, callOrderRemarks(calls, service)))
    listed.deployments.push(planned.deployment)

    const position = { earlier: listed.rollouts, plans: listed.plans, replaces, isReversed, follows }
    const step = rolloutStep(planning, planned, position)
    if (step) listed.rollouts.push(step)
    if (!needsRollout(planned.preview)) continue

    const others = listed.plans.filter((plan) => plan.service !== service)
    listed.plans = [...others, assumedPlan(state.plan(service), planned, clock.wallMs())]
    listed.next = withService(listed.next, planned.deployment, planned.release)
  }
  return listed
}

/** Orders the services by what they use, and then by their calls to each other. */
async function orderServices(
  { needs, request }: ProjectPlanning,
  isReversed: boolean,
): Promise<{ ordered: RequestedService[]; calls: CallOrder }> {
  const needed = new Map(request.services.map((wanted) => [wanted.service, requestedNeeds(needs, wanted)]))
  const clientsOf = (service: string): string[] =>
    [...needed].flatMap(([client, used]) => (used.includes(service) ? client : []))
  const calls = await planCallOrder(needs, request, (service) =>
    isReversed ? clientsOf(service) : (needed.get(service) ?? []),
  )

  const ordered = inOrder(request.services, ({ service }) => [
    ...(needed.get(service) ?? []),
    ...calls.precedences.flatMap(({ first, second }) => {
      const [later, earlier] = isReversed ? [first, second] : [second, first]
      return later === service ? earlier : []
    }),
  ])
  return { ordered: isReversed ? ordered.toReversed() : ordered, calls }
}

function withRemarks(preview: DeployPlan, { notes, warnings }: Record<'notes' | 'warnings', string[]>): DeployPlan {
  if (notes.length + warnings.length === 0 || !needsRollout(preview)) return preview
  return { ...preview, notes: [...(preview.notes ?? []), ...notes], warnings: [...preview.warnings, ...warnings] }
}

/** Adds the notes to the first changed service that can queue tasks. */
function withTaskNotes(
  { scopes }: ProjectNeeds,
  { previews, deployments }: ListedServices,
  notes: string[],
): DeployPlan[] {
  const callers = deployments.filter((each) => scopes.hasOwnCode(each) || usesMethods(each))
  const first = previews.find((each) => needsRollout(each) && callers.some(({ service }) => service === each.service))
  return previews.map((each) => (each === first ? withRemarks(each, { notes, warnings: [] }) : each))
}

/** Returns the current state, including the services that have no project yet and that this change takes over. */
function withAdoptedServices({ needs, request, unlisted }: ProjectPlanning): ProjectState {
  let current = currentState(needs, request.project)
  for (const service of [...request.services.map((wanted) => wanted.service), ...unlisted]) {
    const plan = needs.state.plan(service)
    if (plan && deploymentOf(plan).project === undefined) current = withService(current, deploymentOf(plan))
  }
  return current
}

/** Includes the projects that have been removed. */
function projectNames({ records, state }: ProjectNeeds): string[] {
  return [
    ...records.all().map(({ name }) => name),
    ...state.deployments().flatMap((each) => each.project ?? each.network ?? []),
  ]
}

/** In a rollback, clients go back before what they use, unless they would wait for a service that is not there. */
function changesClientsFirst({ needs, request }: ProjectPlanning): boolean {
  const plans = request.services.map(({ service }) => needs.state.plan(service))
  return request.rollback !== undefined && plans.every((plan) => plan && !isKeptStopped(plan.rollout))
}

function requestedNeeds({ artifacts }: ProjectNeeds, { request }: RequestedService): string[] {
  const manifest = artifacts.get(request.artifact ?? '')?.manifest
  return [
    ...(request.dependsOn ?? manifest?.dependsOn ?? []).map(({ service }) => service),
    ...Object.values({ ...manifest?.uses, ...request.uses }).flatMap((target) =>
      target ? parseUse(target).service : [],
    ),
  ]
}

/**
 * Adds a refusal to the preview of each service that would start without its data, unless the request consents.
 * @returns the data that is replaced
 */
async function refuseEmptyStarts(
  { needs, request }: ProjectPlanning,
  { previews, deployments }: ListedServices,
): Promise<string[]> {
  if (request.preview || keepsFile(request)) return []

  const consents = request.services.flatMap(({ startEmpty = [] }) => startEmpty)
  const { starts, replacedData } = await findEmptyStarts(needs, request, deployments)
  for (const start of starts) {
    const index = previews.findIndex(({ service }) => service === start.service)
    const emptyVolumes = request.emptyVolumes || consents.includes(start.consent)
    previews[index] = withEmptyStart(previews[index] as DeployPlan, start, { ...request, emptyVolumes })
  }
  return replacedData
}

/** Finds the scheduled jobs that start, and those that must stop first because they may be the same under another name. */
function planJobHandover(
  { needs, request, unlisted }: ProjectPlanning,
  listed: readonly Deployment[],
): Record<'starting' | 'leaving' | 'warnings', string[]> {
  const hasSchedule = (service: string): boolean => isScheduled(needs.state.deployment(service))
  const starting = listed
    .filter((each) => isScheduled(each) && !hasSchedule(each.service))
    .map(({ service }) => service)
  const leaving = starting.length > 0 && (request.rollback || !keepsFile(request)) ? unlisted.filter(hasSchedule) : []

  const stopped = request.prune ? [] : leaving
  const warnings = stopped.map(
    (service) =>
      `${service} will be stopped, because ${starting.join(' or ')} may be the same job under another name. If not, run: p2p start ${service}`,
  )
  return { starting, leaving, warnings }
}

function stopRow(service: string): ComparisonRow {
  return { kind: 'service', service, subject: 'Service', current: 'running', after: 'stopped' }
}

/** Compares the states, and adds what the plan does besides: repeated runs, recovered data and backup schedules. */
function comparisonOf(
  { needs, request }: ProjectPlanning,
  plan: ProjectPlan,
  current: ProjectState,
  next: ProjectState,
): ComparisonRow[] {
  const compared = compareStates(current, next, {
    artifacts: needs.artifacts,
    revisions: needs.records.revisions(request.project),
    lacksCommits: request.lacksCommits,
  })
  const rows = request.updates ? withUpdateRows(compared, request.updates) : compared

  for (const { service, changes } of plan.services)
    for (const change of changes)
      if (change.path === 'run' || change.path === 'data') rows.push(settingRow(service, change))

  for (const { name, settings } of plan.backups ?? []) {
    const row = { kind: 'backup', subject: `Backups of ${name}` } as const
    if (settings) rows.push({ ...row, after: `${settings.continuous ? 'continuously ' : ''}to ${settings.to}` })
    else rows.unshift({ ...row, current: 'scheduled', takesBack: `${name} is no longer backed up` })
  }
  return rows
}
