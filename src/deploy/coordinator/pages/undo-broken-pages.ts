import { deploymentOf } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import { type PlannedStep, stepsOf, type StoredOperation } from '../operations/operation.ts'
import { revertSteps } from '../projects/project-steps.ts'

/**
 * Whether the previous versions would restore the site after a deploy without a migration. They may not if hosts or services have come or
 * gone, or if a new version has data, which it may have converted.
 */
export function isReversible(state: Pick<DesiredState, 'plan'>, operation: StoredOperation): boolean {
  const done = stepsOf(operation, 'deploy', 'route', 'unroute', 'remove').filter((step) => step.state === 'succeeded')
  return done.every((step) => {
    const plan = step.action === 'deploy' && step.from !== undefined && state.plan(step.service)
    return plan && !plan.data?.length && !deploymentOf(plan).database
  })
}

/** Plans the return to the previous versions, if the operation or its last check of the pages has asked for it. */
export function undoBrokenPages(operation: StoredOperation): PlannedStep[] | undefined {
  const isAsked = operation.isAtomic || stepsOf(operation, 'check-pages').some((step) => step.isReversible)
  return isAsked ? revertSteps(operation, true) : undefined
}
