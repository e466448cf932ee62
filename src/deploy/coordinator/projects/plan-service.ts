import { ownValue } from '../../../base/json/own-value.ts'
import { fixedPorts } from '../../../bundles/index.ts'
import type { Deployment, DeployPlan, DeployRequest, VariableSet } from '../../contract/deployment.ts'
import { keepsFile, type ProjectRequest, type RequestedService } from '../../contract/project.ts'
import { codeOf } from '../../plan/data-history.ts'
import { deploymentOf, isKeptStopped, jobProgress, type ServicePlan } from '../../plan/index.ts'
import type { AssumedState } from '../deployment-preview.ts'
import type { PreparedDeployment } from '../prepare-deployment.ts'
import { inheritedBy, namesIn, overrideWarnings } from '../variables/inheritance.ts'
import { onceOnly } from '../volume-checks.ts'
import { generationRefusals, missingSecrets } from './generated-secrets.ts'
import { endingCalls } from './planned-calls.ts'
import type { ProjectNeeds } from './project-needs.ts'
import type { ProjectPlanner, ServicePart } from './project-features.ts'
import { memberRefusals } from './project-refusals.ts'
import { rightsFor } from './project-rights.ts'
import { deploymentIn } from './project-state.ts'
import type { Revision } from './project-store.ts'
import { keptVariablesAdvice } from './revisions.ts'

/** What the plans of all the services in one request have in common. */
export interface ProjectPlanning {
  needs: ProjectNeeds
  request: ProjectRequest
  planners: readonly ProjectPlanner[]
  running: Revision | undefined
  /** The project's services that the request does not list. */
  unlisted: string[]
  /** The project's variables after the change. */
  variables: VariableSet
  /** The secrets that get a new value before the rollouts. */
  newSecrets: readonly string[]
}

export interface PlannedService extends PreparedDeployment {
  /** What its step sends to the orchestrator. */
  request: DeployRequest
  /** Set if a step has yet to produce its bundle. */
  isPending: boolean
}

export const NO_CHANGE = { toVersion: '0.0.0', changes: [], nodes: [], incompatible: [], warnings: [], refusals: [] }

/**
 * Plans one service of a project.
 * @param plans the cluster's services once those before this one are deployed
 * @param replaces from {@link predecessorsOf}
 * @param follows the services that change first, because of calls or events
 */
export async function planService(
  planning: ProjectPlanning,
  wanted: RequestedService,
  plans: readonly ServicePlan[],
  { replaces, follows }: Record<'replaces' | 'follows', readonly string[]>,
): Promise<PlannedService> {
  const { needs, planners, variables } = planning
  const laterJob = laterJobOf(planning, wanted.service)
  if (laterJob) {
    const warnings = ['This one-off job stays as it is, because it has run with a later commit']
    const preview = {
      ...NO_CHANGE,
      service: wanted.service,
      fromVersion: laterJob.version,
      toVersion: laterJob.version,
      warnings,
    }
    return { deployment: laterJob, preview, request: { service: wanted.service }, isPending: false }
  }

  const own = serviceRequest(planning, wanted)
  if (follows.length > 0) own.changedBefore = follows
  const assumed = assumedState(planning, wanted, plans)

  const { env } = inheritedBy(own, needs.artifacts.get(own.artifact ?? '')?.manifest ?? {}, variables)
  const withVariables = { ...own, env: { ...own.env, ...env } }
  const parts: ServicePart[] = []
  for (const planner of planners) parts.push((await planner.prepare?.(wanted, withVariables, assumed)) ?? {})
  for (const { artifact } of parts) if (artifact !== undefined) own.artifact = artifact

  const prepared = await needs.orchestrator.prepare(own, assumed)
  // The commands of the steps before it must not change what the plan has said. Only new code always runs its own.
  if (prepared.release && prepared.release.reason !== 'new-code') own.plannedRelease = prepared.release

  let preview = withoutIdleRuns(prepared.preview, needs.state.plan(wanted.service))
  for (const planner of planners) preview = planner.revise?.(preview) ?? preview
  preview = withRemarks(planning, wanted, { ...prepared, preview }, parts, replaces)
  return { ...prepared, preview, request: own, isPending: parts.some(({ isPending }) => isPending) }
}

/** A one-off job often migrates. A rollback leaves it alone, and an edit of the stored file must not run its older version. */
function laterJobOf({ needs, request }: ProjectPlanning, service: string): Deployment | undefined {
  const current = needs.state.deployment(service)
  if (request.kind !== 'file' || current?.job?.kind !== 'once') return undefined

  const deploys = needs.records.revisions(request.project).filter((revision) => revision.kind === 'deploy')
  const deployedIn = (commit: string | undefined): number =>
    deploys.find(({ source }) => source?.commit === commit)?.number ?? 0
  return deployedIn(current.source?.commit) > deployedIn(request.source?.commit) ? current : undefined
}

function serviceRequest(planning: ProjectPlanning, wanted: RequestedService): DeployRequest {
  const { needs, request, unlisted, variables } = planning
  const { state } = needs
  const { service } = wanted
  const current = state.plan(service)
  const own = requestOf(request, wanted)

  if (unlisted.length === 0 && !request.services.some((each) => state.plan(each.service))) own.isNewProject = true
  const consent = onceOnly({ service, generation: state.lastGeneration(service) + 1 })
  if (request.services.some(({ startEmpty }) => startEmpty?.includes(consent))) own.emptyVolumes = true
  if (request.variables ?? namesIn(variables).length > 0) own.projectVariables = variables
  if (keepsFile(request) && current) own.staysStopped = deploymentOf(current).isStopped
  if (request.kind === 'file') own.code = runningCode(planning, own)
  const ending = keepsFile(request) ? undefined : endingCalls(needs, request, wanted)
  if (ending) own.endingCalls = ending
  return own
}

/** An edit of the stored file packs the running commit again. That is the same code, unless it names another image. */
function runningCode({ needs, running }: ProjectPlanning, own: DeployRequest): string | undefined {
  if (!running) return undefined
  const bundle = needs.artifacts.get(own.artifact ?? '')
  const command = own.release ?? bundle?.manifest.release

  // A renamed service is known by its release command.
  const earlier =
    deploymentIn(running, own.service) ??
    running.deployments.find(({ release }) => release && release.command === command)
  if (!earlier) return undefined

  const earlierImage = needs.artifacts.get(earlier.artifact)?.manifest.container?.image
  const hasOtherImage = !bundle?.isSource && bundle?.manifest.container?.image !== earlierImage
  return hasOtherImage ? undefined : codeOf(earlier)
}

function requestOf(request: ProjectRequest, wanted: RequestedService): DeployRequest {
  const { project, isComplete, rights, force, reason, source, rollback } = request
  const restored = ownValue(rollback?.services ?? {}, wanted.service)
  // Nobody else's settings are applied, and the default is better than no backups.
  const decides = ({ backup }: RequestedService): boolean => backup === false || Boolean(backup && rights === 'admin')
  const volumesOf = (each: RequestedService): string[] => Object.values(each.request.volumes ?? {})
  // One service's `backup: false` does not decline the backups of a volume that others use too.
  const decided = request.services.filter((each) => decides(each) && each.backup).flatMap(volumesOf)
  return {
    ...wanted.request,
    service: wanted.service,
    project,
    isProjectStep: true,
    ...(isComplete && { isComplete }),
    ...(decides(wanted) && { skipsDefaultBackups: true }),
    ...(volumesOf(wanted).some((name) => decided.includes(name)) && { skipsVolumeBackups: true }),
    ...(force && { force }),
    ...(request.skipsCheck && { skipsCheck: true }),
    ...(request.emptyVolumes && { emptyVolumes: true }),
    ...(reason !== undefined && { reason }),
    ...(source && !wanted.request.source && { source }),
    ...(restored && { rollback: restored }),
    ...(request.push && {
      approved: request.push.approved.flatMap(({ service, message }) => (service === wanted.service ? message : [])),
    }),
    ...rightsFor(request, wanted),
  }
}

function assumedState(
  planning: ProjectPlanning,
  { service }: RequestedService,
  plans: readonly ServicePlan[],
): AssumedState {
  const { secrets } = planning.needs
  const pinned = ownValue(planning.request.rollback?.services ?? {}, service)?.secretVersions ?? {}
  return {
    plans,
    secretVersion: (name) =>
      planning.newSecrets.includes(name) ? secrets.nextVersion(name) : secrets.version(name, ownValue(pinned, name)),
  }
}

/** Adds the refusals, notes and warnings of the project and its features to a service's own. */
function withRemarks(
  { needs, request, variables }: ProjectPlanning,
  wanted: RequestedService,
  { preview, deployment }: PreparedDeployment,
  parts: readonly ServicePart[],
  replaces: readonly string[],
): DeployPlan {
  const refusals = [
    ...preview.refusals,
    ...memberRefusals(needs, request, wanted, replaces),
    ...generationRefusals(needs, request, wanted),
  ]
  for (const refusal of parts.flatMap((part) => part.refusals ?? []))
    if (!refusals.some(({ message }) => message === refusal.message)) refusals.push(refusal)

  const notes = [...(preview.notes ?? []), ...parts.flatMap((part) => part.notes ?? [])]
  const generated = missingSecrets(needs, [wanted]).map(({ name }) => name)
  if (generated.length > 0 && refusals.length === 0) notes.push(`The coordinator generates ${generated.join(', ')}`)

  const warnings = [...preview.warnings, ...variableWarnings(needs, request, wanted, deployment, variables)]
  return { ...preview, refusals, warnings, ...(notes.length > 0 && { notes }) }
}

/** Says where a service does not get the current value of a project variable. */
function variableWarnings(
  { artifacts, secrets, records, isDatabase }: ProjectNeeds,
  { project, rollback }: ProjectRequest,
  { secretValues = [] }: RequestedService,
  deployment: Deployment,
  variables: VariableSet,
): string[] {
  const artifact = artifacts.get(deployment.artifact)
  if (!artifact || isDatabase(artifact)) return []
  const valueOf = (secret: string): string | undefined =>
    secretValues.find(({ name }) => name === secret)?.value ?? secrets.values(secret)[0]
  const later = records.revisions(project).filter(({ number }) => rollback && number > rollback.to)
  const rebuilt = later.flatMap((each) => (each.variables && each.state === 'succeeded' ? (each.builds ?? []) : []))
  const advice = rollback && keptVariablesAdvice(project, later)
  return [
    ...(advice ? [advice] : []),
    ...overrideWarnings(deployment, artifact.manifest, namesIn(variables), valueOf, variables),
    ...(rebuilt.some(({ service, state }) => service === deployment.service && state === 'succeeded')
      ? [
          'Its build may contain earlier values of project variables. To build it with the current ones, deploy that commit',
        ]
      : []),
  ]
}

/** Returns the running services that are no longer listed and hold a volume or a fixed port of a new one, as after a rename. */
export function predecessorsOf(planning: ProjectPlanning, { service: successor, request }: RequestedService): string[] {
  const { state, artifacts } = planning.needs
  const current = state.plan(successor)
  if (keepsFile(planning.request) || (current && !isKeptStopped(current.rollout))) return []

  const volumes = Object.values(request.volumes ?? {})
  const ports = fixedPorts(artifacts.get(request.artifact ?? ''))
  return planning.unlisted.filter((service) => {
    const old = deploymentOf(state.plan(service) as ServicePlan)
    const folders = Object.values(artifacts.get(old.artifact)?.manifest.container?.volumes ?? {})
    const held = old.volumes ? Object.values(old.volumes).map(({ name }) => name) : folders
    return (
      !old.isStopped && (held.some((name) => volumes.includes(name)) || old.ports?.some((port) => ports.includes(port)))
    )
  })
}

/** A job between its runs has no instances, which is no reason to deploy it. A one-off job runs again only if it has failed. */
function withoutIdleRuns(preview: DeployPlan, current: ServicePlan | undefined): DeployPlan {
  if (!current?.job || preview.changes.some(({ path }) => path !== 'project')) return preview
  const hasFailed = deploymentOf(current).job?.kind === 'once' && jobProgress(current.job) === 'failed'
  return hasFailed
    ? { ...preview, changes: [...preview.changes, { path: 'run', from: 'failed', to: 'again' }] }
    : { ...preview, nodes: [] }
}
