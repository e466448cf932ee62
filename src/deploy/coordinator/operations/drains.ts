import type { NodeId } from '../../../base/cluster/identity.ts'
import { hasBucketCopies } from '../../../buckets/contract/bucket-schemas.ts'
import type { DeploymentStatus } from '../../contract/deployment.ts'
import type { Drains, OperationStatus } from '../../contract/operation.ts'
import { homesLeftOn } from '../home-warnings.ts'
import { returnSteps } from '../projects/project-steps.ts'
import type { Reconciler } from '../reconciler.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import { drainWarnings } from '../written/reported-data.ts'
import { servicesOn } from './move-steps.ts'
import type { OperationRunner } from './operation-runner.ts'
import { allOf, type OperationRules, type PlannedStep, type StoredOperation } from './operation.ts'

export function createDrains(
  { orchestrator, reconciler }: { orchestrator: StoredOrchestrator; reconciler: Reconciler },
  operations: OperationRunner,
  /** Plans how the databases and buckets with copies leave the node, before the other services. */
  handOverSteps: (nodeId: NodeId, services: readonly DeploymentStatus[], keepsData: boolean) => PlannedStep[],
): Drains {
  return {
    drain(nodeId, by, keepsData = false) {
      const target = { scope: 'node', subject: nodeId } as const
      const begin = async (running: StoredOperation | undefined): Promise<OperationStatus> => {
        if (running && !running.cancellation && running.steps.some(({ action }) => action === 'move') !== keepsData)
          return operations.get(running.id) as OperationStatus
        if (running) await operations.abandon(running.id, 'Another drain of the node replaced this one')
        const warnings = [...homesLeftOn(reconciler.reports(), nodeId), ...drainWarnings(reconciler.reports(), nodeId)]
        // A switchover may begin as soon as the node is drained.
        const before = orchestrator.list()
        await orchestrator.drain(nodeId, by)
        const replicated = before.filter(hasCopies)
        const others = orchestrator.list().filter((status) => !hasCopies(status))
        const first = handOverSteps(nodeId, replicated, keepsData)
        const rest = planDrain(nodeId, others, { keepsData, warnings })
        const steps = [
          ...first,
          ...rest.map((step) => ({ ...step, after: step.after?.map((index) => index + first.length) ?? allOf(first) })),
        ]
        return operations.begin({ ...target, kind: 'drain', by, steps })
      }
      return operations.enter(target, begin, () => true)
    },
    undrain(nodeId, by) {
      const end = async (running: StoredOperation | undefined): Promise<void> => {
        if (running) await operations.abandon(running.id, `The drain was cancelled: ${nodeId} is no longer drained`)
        await orchestrator.undrain(nodeId, by)
      }
      return operations.enter({ scope: 'node', subject: nodeId }, end, () => true)
    },
  }
}

function hasCopies(status: DeploymentStatus): boolean {
  return status.deployment.database?.copies !== undefined || hasBucketCopies(status)
}

/** Services without data leave by themselves. Those with data move one group at a time, so that they do not compete for the disk and the link. */
function planDrain(
  nodeId: NodeId,
  statuses: readonly DeploymentStatus[],
  { keepsData, warnings }: { keepsData: boolean; warnings: string[] },
): PlannedStep[] {
  const tied = statuses.filter(({ data }) => data?.nodeIds.includes(nodeId))
  const groups = Map.groupBy(tied, ({ deployment, group }) => group?.join(', ') ?? deployment.service)
  const moves = [...groups].map(
    ([names, [first]], index): PlannedStep => ({
      action: 'move',
      title: `Move ${names}`,
      service: (first as DeploymentStatus).deployment.service,
      request: { from: nodeId },
      after: [index],
    }),
  )
  const last = { action: 'evacuate', title: `Empty ${nodeId}`, nodeId, isLast: true } as const
  const first = { ...last, title: 'Move the services without data', isLast: false }
  const end = { ...last, ...(warnings.length > 0 && { warnings }) }
  if (keepsData) return [{ ...end, title: first.title, keepsData }]
  return moves.length === 0 ? [end] : [first, ...moves, { ...end, after: [moves.length] }]
}

export function drainRules(orchestrator: StoredOrchestrator): OperationRules {
  return {
    cancel: (operation) => [
      { action: 'undrain', title: `Allow services on ${operation.subject} again`, nodeId: operation.subject },
      // Completed moves stay, because moving back would stop their services once more.
      ...returnSteps(operation, ({ state }) => state === 'failed', 1),
    ],
    finish({ subject: nodeId, state, cancellation }) {
      if (cancellation)
        return `${nodeId} is ${orchestrator.drains().has(nodeId) ? 'still' : 'no longer'} drained. The services that have left it stay where they are`
      const hasStandby = orchestrator
        .list()
        .some(({ replication }) =>
          replication?.copies.some((copy) => copy.nodeId === nodeId && copy.role === 'standby'),
        )
      const hasBucket = orchestrator.list().some((each) => hasBucketCopies(each) && each.data?.nodeIds.includes(nodeId))
      const kept = [hasStandby && 'standbys', hasBucket && 'copies of buckets'].filter(Boolean).join(' and ')
      const left = servicesOn(orchestrator, nodeId).map(({ deployment }) => deployment.service)
      if (left.length > 0 && state === 'succeeded') return `Kept on ${nodeId}, with their data: ${left.join(', ')}`
      if (left.length > 0)
        return `Not empty: ${left.join(', ')} ${left.length === 1 ? 'remains' : 'remain'} on ${nodeId}`
      return state === 'succeeded'
        ? `${nodeId} runs no deployed service${kept && ` other than ${kept}`}`
        : `Not empty: some data remains on ${nodeId}`
    },
  }
}
