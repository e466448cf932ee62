import type { NodeId } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { copyBackText, lostData } from '../plan/data-problem.ts'
import type { ControlAction } from './agent-service.ts'
import type { ServiceReconciler } from './service-reconciler.ts'

/** Applies a user's action, such as a restart, to a service on this node. */
export async function controlService(
  { host, log, nodeId }: { host: ServiceHost; log: Logger; nodeId: NodeId },
  reconciler: ServiceReconciler | undefined,
  { service, action, by }: { service: string; action: ControlAction; by: string },
): Promise<void> {
  const isHere = host.stateOf(service) !== undefined
  log.info('Service control requested by user', { service, action, by })
  if (isHere || !reconciler) {
    await host[action](service)
    return
  }
  // The service is in the plan, but the service host does not have it: it is either still waiting to start or has failed to start.
  reconciler.retryNow()
  await reconciler.settled()
  const why = whyNot(reconciler, nodeId)
  if (why === undefined) return
  const message = `Service ${service} is not running on node ${nodeId}: ${why}`
  throw new RpcError('P2P_SERVICE_START_FAILED', message, { service, node: nodeId })
}

/** Returns the reason why a planned service is not running on this node. */
function whyNot(
  { service, failure, lacksData, waitsFor, waitsForLease }: ServiceReconciler,
  nodeId: NodeId,
): string | undefined {
  if (failure !== undefined) return failure
  if (waitsForLease)
    return `it is a singleton, and the node does not hold its lease. For details, run: p2p why ${service}`
  // Only the coordinator knows which sources of the data are left.
  if (lacksData)
    return `${lostData(service, nodeId).text}: ${copyBackText(service, nodeId)}, or see: p2p why ${service}`
  return waitsFor === undefined ? undefined : `it is waiting for service ${waitsFor}`
}
