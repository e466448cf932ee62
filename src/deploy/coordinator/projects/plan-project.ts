import { parseUse } from '../../../base/uses.ts'
import { fixedPorts } from '../../../bundles/index.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../../contract/deployment.ts'
import type { ProjectPlan, ProjectRequest } from '../../contract/project.ts'
import {
  changeTo,
  deploymentOf,
  isKeptStopped,
  jobProgress,
  type ServicePlan,
  neededBy,
  startOrder,
} from '../../plan/index.ts'
import { secretProblem } from '../../secrets/secret-store.ts'
import type { DeploymentPreviewNeeds } from '../deployment-preview.ts'
import type { PreparedDeployment } from '../prepare-deployment.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import { limitsFor, pruneDenials, serviceDenials } from './project-rights.ts'
import type { ProjectRecord, ProjectStore, Step } from './project-store.ts'

export interface ProjectNeeds extends Pick<DeploymentPreviewNeeds, 'clock' | 'state' | 'secrets' | 'artifacts'> {
  orchestrator: StoredOrchestrator
  records: ProjectStore
}

type WantedService = ProjectRequest['services'][number]

/** Returns the project's services, each after those that it depends on. */
export function servicesOf(project: string, plans: readonly ServicePlan[]): string[] {
  const own = plans.map((plan) => deploymentOf(plan)).filter((deployment) => deployment.project === project)
  return inOrder(own, neededBy).map(({ service }) => service)
}

/** Plans a project. @returns the plan, and the steps that carry it out unless it has refusals */
export async function planProject(
  needs: ProjectNeeds,
  request: ProjectRequest,
): Promise<{ plan: ProjectPlan; steps: Step[] }> {
  const { state, secrets, records, orchestrator, clock } = needs
  const { project, services: wanted } = request
  const record = records.get(project)
  const unlisted = ownedServices(needs, project).filter((name) => !wanted.some(({ service }) => service === name))
  const previews: DeployPlan[] = []
  const steps: Step[] = []
  let plans = state.plans()
  const projects = [
    ...records.all().map(({ name }) => name),
    ...plans.map((plan) => deploymentOf(plan)).flatMap((each) => each.project ?? each.network ?? []),
  ]
  for (const each of inOrder(wanted, (service) => requestedNeeds(needs, service))) {
    const { service, secretValues = [] } = each
    const denials = serviceDenials(each, { request, record, projects, state, secrets })
    if (denials.length > 0) {
      previews.push({ ...NO_CHANGE, service, refusals: denials })
      continue
    }
    const own = requestOf(request, each)
    const current = state.plan(service)
    const replaces =
      current && !isKeptStopped(current.rollout) ? [] : predecessors(needs, each, unlisted, pausedServices(record))
    if (request.prune) plans = plans.filter((plan) => !replaces.includes(plan.service))
    const changed = secretValues.filter(({ name, value }) => !secrets.isLatest(name, value)).map(({ name }) => name)
    const prepared = await orchestrator.prepare(own, {
      plans,
      secretVersion: (name) => (changed.includes(name) ? secrets.nextVersion(name) : secrets.version(name)),
    })
    const preview = withoutIdleRuns(prepared.preview, current)
    const refusals = [...preview.refusals, ...ownRefusals(needs, request, each, replaces)]
    previews.push({ ...preview, refusals })
    if (!needsRollout(preview)) {
      // With `force`, the same version may still be rolling out.
      if (current?.rollout.state === 'running')
        steps.push({ service, state: 'running', generation: current.rollout.to, after: [], replaces: [] })
      continue
    }
    plans = [...plans.filter((plan) => plan !== current), assumedPlan(current, prepared, clock.wallMs())]
    const after = neededBy(prepared.deployment).filter((name) => steps.some((step) => step.service === name))
    steps.push({
      service,
      state: 'waiting',
      ...(current && { from: current.generation }),
      after,
      watchedWith: after.filter((name) =>
        plans.some((plan) => plan.service === name && isWatchedWith(deploymentOf(plan), prepared.deployment)),
      ),
      replaces,
      ...(after.length > 0 &&
        preview.changes.some(({ path }) => path === 'artifact') && {
          prefetchOn: preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : [])),
        }),
      request: own,
    })
  }
  const refusals = [...projectRefusals(needs, request), ...pruneRefusals(request, unlisted, plans)]
  return { plan: { project, services: previews, unlisted, warnings: [], refusals }, steps }
}

/** Whether a dependant's rollout could still be cancelled if its dependency fails while it is watched. A one-off job need not wait long either. */
function isWatchedWith(dependency: Deployment, { job, healthyMs }: Deployment): boolean {
  return (
    !dependency.job && dependency.update.kind !== 'canary' && job?.kind !== 'cron' && dependency.healthyMs <= healthyMs
  )
}

const NO_CHANGE = { toVersion: '0.0.0', changes: [], nodes: [], incompatible: [], warnings: [] }

/** Includes the services of a Compose file that 3.0 or 3.1 deployed, which have only their network in common. */
export function ownedServices({ state, artifacts }: ProjectNeeds, project: string): string[] {
  const earlier = state.plans().filter((plan) => {
    const deployment = deploymentOf(plan)
    const network = artifacts.get(deployment.artifact)?.manifest.container?.network?.name
    return deployment.project === undefined && network === project && plan.service.startsWith(`${project}-`)
  })
  return [...servicesOf(project, state.plans()), ...earlier.map(({ service }) => service)]
}

function requestOf(request: ProjectRequest, wanted: WantedService): DeployRequest {
  const { project, isComplete, isAdmin, force, reason, source } = request
  return {
    ...wanted.request,
    service: wanted.service,
    project,
    ...(isComplete && { isComplete }),
    ...(isAdmin && { isAdmin }),
    ...(force && { force }),
    ...(request.emptyVolumes && { emptyVolumes: true }),
    ...(reason !== undefined && { reason }),
    ...(source && { source }),
    ...limitsFor(request, wanted),
  }
}

/** A cycle keeps the given order. The plan of one of its services refuses it. */
function inOrder<Item extends { service: string }>(items: readonly Item[], needed: (item: Item) => string[]): Item[] {
  const found = startOrder(
    items.map((item) => ({
      service: item.service,
      dependsOn: needed(item).map((service) => ({ service, healthy: false })),
    })),
  )
  if ('cycle' in found) return [...items]
  return items.toSorted((a, b) => found.order.indexOf(a.service) - found.order.indexOf(b.service))
}

function requestedNeeds({ artifacts }: ProjectNeeds, { request }: WantedService): string[] {
  const manifest = artifacts.get(request.artifact ?? '')?.manifest
  return [
    ...(request.dependsOn ?? manifest?.dependsOn ?? []).map(({ service }) => service),
    ...Object.values({ ...manifest?.uses, ...request.uses }).flatMap((target) =>
      target ? parseUse(target).service : [],
    ),
  ]
}

/** Returns the running services that are no longer listed and hold a volume or a fixed port of a new one, as after a rename. */
function predecessors(
  { state, artifacts }: ProjectNeeds,
  { request }: WantedService,
  unlisted: string[],
  paused: string[],
): string[] {
  const volumes = Object.values(request.volumes ?? {})
  const ports = fixedPorts(artifacts.get(request.artifact ?? ''))
  return unlisted.filter((service) => {
    const old = deploymentOf(state.plan(service) as ServicePlan)
    const folders = Object.values(artifacts.get(old.artifact)?.manifest.container?.volumes ?? {})
    const held = old.volumes ? Object.values(old.volumes).map(({ name }) => name) : folders
    return (
      (!old.isStopped || paused.includes(service)) &&
      (held.some((name) => volumes.includes(name)) || old.ports?.some((port) => ports.includes(port)))
    )
  })
}

/** Returns the services that the running deploy may have stopped for a successor that has not started yet. */
export function pausedServices({ deploy }: ProjectRecord): string[] {
  const steps = deploy?.state === 'running' ? deploy.steps : []
  return steps.flatMap(({ state, replaces }) => (state === 'waiting' ? replaces : []))
}

/** A job between its runs has no instances, which is no reason to deploy it. A one-off job runs again only if it has failed. */
function withoutIdleRuns(preview: DeployPlan, current: ServicePlan | undefined): DeployPlan {
  if (!current?.job || preview.changes.some(({ path }) => path !== 'project')) return preview
  const hasFailed = deploymentOf(current).job?.kind === 'once' && jobProgress(current.job) === 'failed'
  return hasFailed
    ? { ...preview, changes: [...preview.changes, { path: 'run', from: 'failed', to: 'again' }] }
    : { ...preview, nodes: [] }
}

/** Adopting a service changes its owner without a new generation. */
function needsRollout({ changes, nodes }: DeployPlan): boolean {
  return (
    changes.some(({ path }) => path !== 'project') || nodes.some(({ from, to, replaces }) => from !== to || replaces)
  )
}

/** Returns the plan that a service would have after its rollout. */
function assumedPlan(
  current: ServicePlan | undefined,
  { deployment, preview }: PreparedDeployment,
  wallMs: number,
): ServicePlan {
  const { generation } = deployment
  const nodes = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? { nodeId, instances: to, generation } : []))
  // Stopping it keeps `changeTo` from parsing a schedule that may be invalid.
  const changed = changeTo(current, { ...deployment, isStopped: true }, wallMs)
  return { ...changed, deployments: [deployment], nodes }
}

function ownRefusals(
  needs: ProjectNeeds,
  { project, prune, force }: ProjectRequest,
  { service, adopts, secretValues = [] }: WantedService,
  replaces: readonly string[],
): DeployPlan['refusals'] {
  const plans = needs.state.plans()
  const current = needs.state.plan(service)
  const isLone =
    current && deploymentOf(current).project === undefined && !ownedServices(needs, project).includes(service)
  const messages = [
    isLone &&
      !adopts &&
      !force &&
      `the service ${service} exists and belongs to no project: rename one of them, or use --force to take it over`,
    service !== project &&
      servicesOf(service, plans).length > 0 &&
      `${service} is the name of another project: choose another name`,
    replaces.length > 0 &&
      !prune &&
      `it would use a volume or port of ${replaces.join(', ')}, which is no longer in the file but still runs: use --prune to replace it, or stop it first`,
    ...secretValues.map(({ name, value }) => secretProblem(name, value)),
  ]
  return messages.flatMap((message) => (message ? { code: 'P2P_DEPLOY_REFUSED', message } : []))
}

function projectRefusals(
  { records }: ProjectNeeds,
  { project, services, force }: ProjectRequest,
): DeployPlan['refusals'] {
  const { deploy } = records.get(project)
  const twice = services.find(({ service }, index) => services.findIndex((other) => other.service === service) < index)
  // Only the running deploy knows which service to start again if the successor fails.
  const renames =
    deploy?.state === 'running'
      ? deploy.steps.filter(({ state, replaces }) => state === 'running' && replaces.length > 0)
      : []
  return [
    ...renames.map(({ service, replaces }) => ({
      code: 'P2P_DEPLOY_REFUSED',
      message: `${service} is still replacing ${replaces.join(', ')}: wait for that to finish, or cancel it with p2p rollback ${service}`,
    })),
    ...(twice ? [{ code: 'P2P_DEPLOY_INVALID', message: `the service ${twice.service} is listed twice` }] : []),
    ...(deploy?.state === 'running' && !force && renames.length === 0
      ? [
          {
            code: 'P2P_DEPLOY_BUSY',
            message: `${deploy.by.replace(/^person:/, '')} is still deploying ${project}: wait for that to finish, or use --force to replace it`,
          },
        ]
      : []),
  ]
}

/** @param plans all services, as they would be after the deploy */
function pruneRefusals(
  request: ProjectRequest,
  unlisted: string[],
  plans: readonly ServicePlan[],
): DeployPlan['refusals'] {
  if (!request.prune) return []
  return [
    ...pruneDenials(request, unlisted),
    ...stillNeeded(unlisted, plans).map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message })),
  ]
}

/** Describes each service that stays and needs one of those that would be removed. */
export function stillNeeded(removed: readonly string[], plans: readonly ServicePlan[]): string[] {
  return plans
    .filter(({ service }) => !removed.includes(service))
    .flatMap((plan) =>
      [...new Set(neededBy(deploymentOf(plan)))]
        .filter((name) => removed.includes(name))
        .map(
          (name) =>
            `${name} cannot be removed, because ${plan.service} needs it: change or remove ${plan.service} first`,
        ),
    )
}
