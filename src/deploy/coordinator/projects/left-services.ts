/* Decides which of the services that a deploy no longer lists it stops, although it may not remove them. */
import { isDeepStrictEqual } from 'node:util'
import type { Deployment } from '../../contract/deployment.ts'
import { keepsFile } from '../../contract/project.ts'
import type { ServicePlan } from '../../plan/index.ts'
import { hasOwnData } from '../undo/change-effects.ts'
import type { ProjectPlanning } from './plan-service.ts'
import { stillNeeded } from './project-services.ts'
import { deploymentIn, type ProjectState } from './project-state.ts'

/**
 * Returns the workers and scheduled jobs that have just left the project's file. One that was renamed would otherwise run under both names.
 * @param plans all services, as they would be after the deploy
 */
export function leftServices(
  planning: ProjectPlanning,
  { current, next, plans }: { current: ProjectState; next: ProjectState; plans: readonly ServicePlan[] },
): string[] {
  const { needs, request, unlisted } = planning
  const previous = needs.records.revisions(request.project).find(({ state }) => state === 'succeeded')
  // Another file may add its services to the same project.
  if (request.prune || keepsFile(request) || !previous || previous.file !== request.file) return []

  const added = next.deployments.filter(({ service }) => !deploymentIn(current, service))
  const hasLeft = (deployment: Deployment): boolean => {
    const { service } = deployment
    // A user may have started it again since it left.
    if (!unlisted.includes(service) || previous.unlisted.includes(service)) return false

    // A deploy of a Compose file also omits the services of inactive profiles.
    return request.isComplete === true || added.some((other) => runsTheSame(planning, deployment, other))
  }
  const isWorker = (deployment: Deployment): boolean => {
    const { service, database, bucket, job, isStopped } = deployment
    const storesData = (database ?? bucket) !== undefined || hasOwnData(deployment, needs.state.plan(service))
    return !isStopped && job?.kind !== 'once' && !storesData && !current.hosts.some((host) => host.service === service)
  }

  const left = current.deployments.filter((each) => hasLeft(each) && isWorker(each)).map(({ service }) => service)
  return withoutNeeded(left, plans)
}

/** A service that stays keeps what it needs running, and so does each of those. */
function withoutNeeded(services: string[], plans: readonly ServicePlan[]): string[] {
  const staying = plans.filter(({ service }) => !services.includes(service))
  const unneeded = services.filter((service) => stillNeeded([service], staying).length === 0)
  return unneeded.length === services.length ? services : withoutNeeded(unneeded, plans)
}

function runsTheSame({ needs }: ProjectPlanning, ...deployments: [Deployment, Deployment]): boolean {
  const [first, second] = deployments.map(({ artifact }) => {
    const { image, command, args } = needs.artifacts.get(artifact)?.manifest.container ?? {}
    return { image, command, args }
  })
  return isDeepStrictEqual(first, second)
}
