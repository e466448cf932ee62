import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { deploymentOf, usedServices } from '../plan/index.ts'
import type { RetainedBundles } from './retained-versions.ts'
import type { DeploymentPreviewNeeds } from './deployment-preview.ts'
import { knownPlan, untilReported } from './deployed-services.ts'
import { recordsAfterRemoval } from '../plan/kept-paths.ts'

export interface ServiceRemovalNeeds
  extends Pick<DeploymentPreviewNeeds, 'clock' | 'state' | 'reconciler' | 'artifacts' | 'callers'> {
  log: Logger
  retained: RetainedBundles
  /** Ends the backup schedules of a service that is about to be removed. */
  releaseBackups(service: string, isPruned: boolean): Promise<void>
}

/** Removes a service, and waits a short while for it to stop. Its data stays. */
export async function removeService(
  needs: ServiceRemovalNeeds,
  service: string,
  by: string,
  isPruned: boolean,
): Promise<void> {
  const holders = await needs.reconciler.inTurn(async () => {
    const { state, callers, log } = needs
    const { nodes, move, bucketLayout } = knownPlan(state, service)
    // The others of a group would start before this service's data directory is back in place.
    if (move?.state === 'copying' || (move?.state === 'cancelled' && (move.group ?? move.carries))) {
      const message = `Service ${service} is being moved to ${move.to} and has data on both nodes. Wait for the move to finish`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    const users = state.plans().filter((plan) => {
      const deployment = deploymentOf(plan)
      return (
        deployment.dependsOn.some((needed) => needed.service === service) || usedServices(deployment).includes(service)
      )
    })
    if (users.length > 0) {
      const names = users.map((plan) => plan.service)
      const message = `Service ${service} is required by ${names.join(', ')}. Remove ${names.length > 1 ? 'those services' : 'that service'} first`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service, needed_by: names })
    }
    const { database, bucket, secrets } = deploymentOf(knownPlan(state, service))
    const own = state.directories().find(({ directory }) => directory === service)
    if (own && (database ?? own.database ?? bucket ?? own.bucket))
      await state.setDirectory({ ...own, database, bucket, bucketLayout, secrets })
    for (const record of recordsAfterRemoval(deploymentOf(knownPlan(state, service)), state.directories()))
      await state.setDirectory(record)
    await needs.releaseBackups(service, isPruned)
    await state.removePlan(service)
    await callers.forget(service)
    log.info('Deployment removed', { service, by })
    await needs.reconciler.passOrRetry()
    await removeOldBundles(needs)
    return nodes.map(({ nodeId }) => nodeId)
  })
  await untilStopped(needs, service, holders)
}

/** Waits, with a timeout, until every online node reports that the service is gone. */
async function untilStopped(needs: ServiceRemovalNeeds, service: string, holders: readonly NodeId[]): Promise<void> {
  const { reconciler, log } = needs
  const left = (): NodeId[] => holders.filter((nodeId) => reconciler.mayHave(nodeId, service))
  if (await untilReported(needs, () => left().length === 0)) return
  log.warning('Timed out waiting for nodes to stop a removed service', { service, nodes: left() })
}

/** Call it in the reconciler's turn. Never rejects. */
export async function removeOldBundles({ retained, artifacts, log }: ServiceRemovalNeeds): Promise<void> {
  try {
    const { kept, needed } = await retained.all()
    await artifacts.keepOnly(kept, needed)
  } catch (error) {
    log.warning('Failed to remove old bundles', { reason: messageOf(error) })
  }
}
