import type { Deployment, DeployPlan } from '../../contract/deployment.ts'
import { deploymentOf, neededBy, type ServicePlan } from '../../plan/index.ts'
import type { PlannedStep } from '../operations/operation.ts'
import type { PlannedService, ProjectPlanning } from './plan-service.ts'
import { indexesOf } from './project-steps.ts'

type DeployStep = PlannedStep & { action: 'deploy' }

/** Where a service's step goes among the others. */
interface Position {
  /** The steps of the services that were planned before it. */
  earlier: readonly PlannedStep[]
  /** The cluster's services after those steps. */
  plans: readonly ServicePlan[]
  replaces: readonly string[]
  /** Whether clients change before the services that they use. */
  isReversed: boolean
  /** The services that must have changed completely, because of the calls between them and this one. */
  follows: readonly string[]
}

/** Adopting a service changes its owner without a new generation. */
export function needsRollout({ changes, nodes }: DeployPlan): boolean {
  return (
    changes.some(({ path }) => path !== 'project') || nodes.some(({ from, to, replaces }) => from !== to || replaces)
  )
}

/** Returns the step that takes a service to its next state, or undefined if it is there already. */
export function rolloutStep(
  { needs, request }: ProjectPlanning,
  planned: PlannedService,
  { earlier, plans, replaces, isReversed, follows }: Position,
): DeployStep | undefined {
  const { deployment, preview } = planned
  const { service } = deployment
  const current = needs.state.plan(service)
  const title = `${request.rollback ? 'Roll back' : 'Deploy'} ${service}`
  const step: DeployStep = { action: 'deploy', title, service, replaces }

  // With `force`, the same version may still be rolling out.
  if (!needsRollout(preview))
    return current?.rollout.state === 'running' ? { ...step, generation: current.rollout.to } : undefined

  step.request = planned.request
  if (current) step.from = current.generation

  const used = indexesOf(earlier, isReversed ? clientsOf(service, needs.state.plans()) : neededBy(deployment))
  const followed = indexesOf(earlier, follows)
  const awaited = [...new Set([...used, ...followed])]
  const withTheirNeeds = (indexes: number[]): number[] => [
    ...new Set(indexes.flatMap((index) => [index, ...(earlier[index]?.needs ?? [])])),
  ]
  if (isReversed) {
    step.after = used
    if (followed.length > 0) step.needs = withTheirNeeds(followed)
  } else {
    step.needs = withTheirNeeds(awaited)
    step.watchedWith = neededBy(deployment).filter(
      (name) =>
        !follows.includes(name) &&
        plans.some((plan) => plan.service === name && isWatchedWith(deploymentOf(plan), deployment)),
    )
  }

  const hasNewBundle = !planned.isPending && preview.changes.some(({ path }) => path === 'artifact')
  if (awaited.length > 0 && hasNewBundle)
    step.prefetchOn = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
  return step
}

function clientsOf(service: string, plans: readonly ServicePlan[]): string[] {
  return plans.filter((plan) => neededBy(deploymentOf(plan)).includes(service)).map((plan) => plan.service)
}

/** Whether a dependant's rollout could still be cancelled if its dependency fails while it is watched. A one-off job need not wait long either. */
function isWatchedWith(dependency: Deployment, { job, healthyMs }: Deployment): boolean {
  return (
    !dependency.job && dependency.update.kind !== 'canary' && job?.kind !== 'cron' && dependency.healthyMs <= healthyMs
  )
}
