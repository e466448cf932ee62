import type { Operations } from '../../deploy/contract/operation.ts'
import type { Finding, ProblemCause } from '../contract/problem.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'

export type OperationList = Pick<Operations, 'list'>

/** These causes say only that nothing runs yet. */
const ABSENCES = new Set<ProblemCause>(['unknown', 'no-instance', 'service-missing', 'stopped'])

/** Returns the ID of the running deploy that has yet to finish with this service. */
export function pendingDeploy(operations: OperationList | undefined, service: string): number | undefined {
  return operations
    ?.list()
    .find(
      ({ kind, state, steps }) =>
        kind === 'deploy' &&
        state === 'running' &&
        steps.some((step) => step.service === service && (step.state === 'waiting' || step.state === 'running')),
    )?.id
}

/** Whether a finding says only that a service has not started yet, during a first deploy in which it has not failed. */
export function isExpectedAtFirst(
  { cause, service, node_id: nodeId }: Finding,
  deployed: ReadonlyMap<string, DeployedService>,
  operations: OperationList | undefined,
): boolean {
  if (service === undefined || nodeId !== undefined || !ABSENCES.has(cause)) return false
  const status = deployed.get(service)
  if (!status) return pendingDeploy(operations, service) !== undefined
  const { rollout, problems = [] } = status
  return rollout?.state === 'running' && rollout.fromVersion === undefined && problems.length === 0
}
