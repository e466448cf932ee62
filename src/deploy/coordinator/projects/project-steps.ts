import type { Deployment, DeploymentStatus, MoveRequest } from '../../contract/deployment.ts'
import { placesOf } from '../../contract/move-progress.ts'
import type { HostRoute, HostSteps } from '../../contract/host-steps.ts'
import { deploymentOf, type ServicePlan, stopOrderOf } from '../../plan/index.ts'
import {
  allOf,
  type PlannedStep,
  type Step,
  stepsOf,
  type StoredOperation,
  withAwaited,
} from '../operations/operation.ts'
import type { LastStep } from './project-features.ts'

/* Pure planners of a project's operations. Services are always given after those that they depend on. */

export interface DeployParts {
  rollouts: readonly PlannedStep[]
  last?: readonly LastStep[]
  hosts: Pick<HostSteps, 'first' | 'last' | 'removed'>
  /** The services from which hosts may be taken. */
  owners: readonly string[]
  stopped?: readonly string[]
  pruned: readonly string[]
}

/** Hosts change hands, and services are stopped or pruned, only once every rollout has succeeded. */
export function deploySteps({ rollouts, last = [], hosts, owners, stopped = [], pruned }: DeployParts): PlannedStep[] {
  const steps = [...rollouts]
  const routeOf = (route: HostRoute) =>
    ({ action: 'route', title: `Route ${route.host} to ${route.service}`, route, owners }) as const
  for (const route of loginsFirst(hosts.first)) {
    const needs = loginSteps(steps, route)
    steps.push({ ...routeOf(route), ...(needs.length > 0 && { needs }) })
  }
  for (const route of loginsFirst(hosts.last))
    steps.push({ ...routeOf(route), needs: [...allOf(rollouts), ...loginSteps(steps, route)] })
  for (const host of hosts.removed)
    steps.push({ action: 'unroute', title: `Remove ${host}`, host, owners, needs: allOf(steps) })
  for (const service of stopped.toReversed())
    steps.push({ action: 'stop', title: `Stop ${service}`, service, needs: allOf(steps) })
  for (const service of pruned.toReversed())
    steps.push({ action: 'remove', title: `Remove ${service}`, service, isPruned: true, needs: allOf(steps) })
  for (const { step, waitsFor } of last) steps.push({ ...step, after: indexesOf(rollouts, waitsFor) })
  return steps
}

function loginsFirst(routes: readonly HostRoute[]): HostRoute[] {
  return [...routes.filter(({ login }) => login), ...routes.filter(({ login }) => !login)]
}

/** Returns the indexes of the steps that give a path's hostname its login. The path would be public if it were routed before them. */
function loginSteps(steps: readonly PlannedStep[], { host }: HostRoute): number[] {
  return steps.flatMap((step, index) => {
    const isLogin = step.action === 'route' && step.route.login && host.startsWith(`${step.route.host}/`)
    return isLogin ? index : []
  })
}

export function isScheduled(deployment: Deployment | undefined): boolean {
  return deployment?.job?.kind === 'cron' && !deployment.isStopped
}

/**
 * A new scheduled job may be a renamed one, and the two must never both run. So it starts last, once the old jobs have stopped.
 * @param starting the scheduled jobs that the deploy adds or starts again
 * @param leaving those that it removes or stops
 */
export function withJobHandover(
  rollouts: PlannedStep[],
  starting: readonly string[],
  leaving: readonly string[],
): PlannedStep[] {
  if (leaving.length === 0) return rollouts
  const awaited = rollouts.flatMap(({ needs = [], after = [] }) => [...needs, ...after])
  const isNewJob = (step: PlannedStep): boolean => step.action === 'deploy' && starting.includes(step.service)
  const others = rollouts.flatMap((step, index) => (isNewJob(step) && !awaited.includes(index) ? [] : index))
  return rollouts.map((step, index) => {
    if (step.action !== 'deploy' || !isNewJob(step)) return step

    // A job for which another step waits cannot go last, but the old jobs still stop before it starts.
    const replaces = [...new Set([...step.replaces, ...leaving])]
    return { ...step, replaces, ...(!others.includes(index) && { needs: others }) }
  })
}

/** Services that fit a project's limits only once others have shrunk wait for those, unless those need them. */
export function withShrinkingFirst(
  rollouts: readonly PlannedStep[],
  { growing, shrinking }: { growing: readonly string[]; shrinking: readonly string[] },
): PlannedStep[] {
  const first = indexesOf(rollouts, shrinking)
  const awaited = withAwaited(rollouts, first)
  const waiting = indexesOf(rollouts, growing).filter((index) => first.length > 0 && !awaited.has(index))
  return rollouts.map((step, index) =>
    waiting.includes(index) ? { ...step, needs: [...new Set([...(step.needs ?? []), ...first])] } : step,
  )
}

/** Puts some steps first, one after another. Nothing else happens unless all of them succeed. */
export function withFirstSteps(first: readonly PlannedStep[], steps: readonly PlannedStep[]): PlannedStep[] {
  if (first.length === 0) return [...steps]
  const shifted = (indexes: readonly number[] = []): number[] => indexes.map((index) => index + first.length)
  return [
    ...first.map((step, index) => ({ ...step, needs: index > 0 ? [index - 1] : [] })),
    ...steps.map((step) => ({ ...step, after: shifted(step.after), needs: [...allOf(first), ...shifted(step.needs)] })),
  ]
}

/** Clients stop before what they use, and start after it. A failure does not hold up the rest, which would otherwise stay down. */
export function controlSteps(action: 'stop' | 'start' | 'restart', plans: readonly ServicePlan[]): PlannedStep[] {
  const clientsOf = stopOrderOf(plans.map((plan) => deploymentOf(plan)))
  const applies = {
    stop: () => true,
    start: (plan: ServicePlan) => deploymentOf(plan).isStopped || plan.rollout.state === 'failed',
    // Restarting a job would run it.
    restart: (plan: ServicePlan) => !deploymentOf(plan).job,
  }[action]
  const steps: PlannedStep[] = []
  for (const { service } of (action === 'stop' ? plans.toReversed() : plans).filter(applies)) {
    const needed = [...clientsOf].flatMap(([other, clients]) => (clients.includes(service) ? other : []))
    const after = indexesOf(steps, action === 'stop' ? (clientsOf.get(service) ?? []) : needed)
    steps.push({
      action,
      title: `${action.replace(/^./, (letter) => letter.toUpperCase())} ${service}`,
      service,
      after,
    })
  }
  return steps
}

export function removalSteps(
  services: readonly string[],
  hosts: readonly string[],
  owners: readonly string[],
): PlannedStep[] {
  const steps: PlannedStep[] = []
  for (const service of services.toReversed())
    steps.push({ action: 'remove', title: `Remove ${service}`, service, isPruned: false, needs: allOf(steps) })
  const needs = allOf(steps)
  return [
    ...steps,
    ...hosts.map((host) => ({ action: 'unroute', title: `Remove ${host}`, host, owners, needs }) as const),
  ]
}

/** @param moved one service of each group */
export function moveStepsFor(moved: readonly DeploymentStatus[], request: MoveRequest): PlannedStep[] {
  return moved.map((status, index) => {
    const { deployment, group = [deployment.service] } = status
    return {
      action: 'move',
      title: `Move ${group.join(', ')} to ${request.to}`,
      service: deployment.service,
      request: { ...request, from: request.from ?? placesOf(status)[0] },
      needs: index > 0 ? [index - 1] : [],
    }
  })
}

/**
 * Moves the groups back that a failed or cancelled move has taken away. A group that started without its data has nothing to return to.
 * @param offset the number of steps that are added before these
 */
export function returnSteps(
  operation: StoredOperation,
  applies: (step: Step<'move'>) => boolean,
  offset = 0,
): PlannedStep[] {
  const moved = stepsOf(operation, 'move').filter(
    (step) => applies(step) && (step.hasBegun ?? step.previousMove !== undefined) && !step.request.withoutData,
  )
  return moved.toReversed().map(({ service, request: { from, to } }, index) => ({
    action: 'move',
    title: `Move ${service} back to ${from}`,
    service,
    request: { from: to, to: from },
    after: [operation.steps.length + offset + index - 1],
  }))
}

/** Starts the services again that a cancelled operation has stopped, clients last. */
export function restartSteps(operation: StoredOperation): PlannedStep[] {
  const stopped = stepsOf(operation, 'stop').filter(({ wasRunning }) => wasRunning)
  return stopped.toReversed().map(({ service }, index) => ({
    action: 'start',
    title: `Start ${service} again`,
    service,
    after: [operation.steps.length + index - 1],
  }))
}

export function indexesOf(steps: readonly PlannedStep[], services: readonly string[]): number[] {
  return steps.flatMap((step, index) => ('service' in step && services.includes(step.service) ? index : []))
}
