import type { DeployPlan } from '../../contract/deployment.ts'
import type { ProjectRequest, RequestedService } from '../../contract/project.ts'
import { deploymentOf, type ServicePlan } from '../../plan/index.ts'
import { secretProblem } from '../../secrets/secret-store.ts'
import { loginProblem } from '../database-logins.ts'
import { isWaitedFor } from '../operations/operation-runner.ts'
import { busyText } from '../operations/operation-text.ts'
import { REPLACEABLE, stepsOf } from '../operations/operation.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { pruneDenials } from './project-rights.ts'
import { ownedServices, servicesOf, stillNeeded } from './project-services.ts'

/* The reasons to refuse a change that concern the project, and that no single service's plan can know. */

export function memberRefusals(
  needs: ProjectNeeds,
  { project, prune, force, rollback }: ProjectRequest,
  { service, adopts, build, request, secretValues = [] }: RequestedService,
  replaces: readonly string[],
): DeployPlan['refusals'] {
  const plans = needs.state.plans()
  const current = needs.state.plan(service)
  const isLone =
    current && deploymentOf(current).project === undefined && !ownedServices(needs, project).includes(service)
  const isSource = needs.artifacts.get(request.artifact ?? '')?.isSource === true
  const messages = [
    isSource && !build && 'its source was never built: deploy it again, or choose another revision',
    !isSource && build && 'its bundle is not the source of a build: deploy it again',
    isLone &&
      !adopts &&
      !force &&
      `the service ${service} exists and belongs to no project: rename one of them, or use --force to take it over`,
    service !== project &&
      servicesOf(service, plans).length > 0 &&
      `${service} is the name of another project: choose another name`,
    replaces.length > 0 &&
      !prune &&
      `it would use a volume or port of ${replaces.join(', ')}, which ${rollback ? 'only an admin or a token of the project may remove: ask one of them' : 'is no longer in the file but still runs: use --prune to replace it'}, or stop it first`,
    ...secretValues.map(({ name, value }) => secretProblem(name, value)),
    ...secretValues.map((value) => loginProblem(needs, value)),
  ]
  return messages.flatMap((message) => (message ? { code: 'P2P_DEPLOY_REFUSED', message } : []))
}

export function projectRefusals(
  { operations }: ProjectNeeds,
  { project, services, force }: ProjectRequest,
): DeployPlan['refusals'] {
  const twice = services.find(({ service }, index) => services.findIndex((other) => other.service === service) < index)
  const refusals = twice
    ? [{ code: 'P2P_DEPLOY_INVALID', message: `the service ${twice.service} is listed twice` }]
    : []
  // A service that the project is about to adopt still has operations of its own.
  const lone = services.flatMap(({ service }) => operations.workingOn({ scope: 'service', subject: service }) ?? [])
  for (const other of lone.filter(({ kind }) => !REPLACEABLE.includes(kind)))
    refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: busyText(other) })
  const running = operations.workingOn({ scope: 'project', subject: project })
  if (!running || isWaitedFor(running)) return refusals
  // Only the running deploy knows which service to start again if the successor fails.
  const renames = stepsOf(running, 'deploy').filter(
    ({ state, replaces, generation }) => state === 'running' && generation !== undefined && replaces.length > 0,
  )
  const messages = renames.map(
    ({ service, replaces }) =>
      `${service} is still replacing ${replaces.join(', ')}: wait for that to finish, or cancel it (p2p operations cancel ${running.id})`,
  )
  if (!REPLACEABLE.includes(running.kind)) messages.push(busyText(running))
  if (messages.length > 0) return [...refusals, ...messages.map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message }))]
  return force
    ? refusals
    : [...refusals, { code: 'P2P_DEPLOY_BUSY', message: `${busyText(running)}, or use --force to replace it` }]
}

/** @param plans all services, as they would be after the deploy */
export function pruneRefusals(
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
