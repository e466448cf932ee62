import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Orchestrator } from '../contract/orchestrator.ts'
import { commandNode } from '../plan/index.ts'
import type { DeploymentPreviewNeeds } from './deployment-preview.ts'
import type { ServiceMover } from './service-mover.ts'
import { knownPlan, untilReported } from './deployed-services.ts'

interface CommandNeeds extends Pick<DeploymentPreviewNeeds, 'clock' | 'state' | 'reconciler'> {
  log: Logger
  mover: Pick<ServiceMover, 'noteData'>
}

/** Chooses the node for a command of a service, and keeps the service in that node's plan until the command has exited. */
export async function prepareCommand(
  needs: CommandNeeds,
  service: string,
  node?: NodeId,
): ReturnType<Orchestrator['prepareCommand']> {
  const { reconciler, mover, log } = needs
  const { nodeId, takeBack } = await reconciler.inTurn(async () => {
    const chosen = commandNode(knownPlan(needs.state, service), reconciler.planNodes(), node)
    if ('refusal' in chosen) {
      throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot run a command for ${service}: ${chosen.refusal}`, {
        service,
      })
    }
    const takeBack = reconciler.lend(chosen.nodeId, service)
    await reconciler.passOrRetry()
    return { ...chosen, takeBack }
  })
  if (!(await untilReported(needs, () => reconciler.isCurrent(nodeId)))) {
    takeBack()
    const message = `Cannot run a command for ${service}: ${nodeId} has not accepted its plan. Check it with p2p why ${nodeId}`
    throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
  }
  const release = (): Promise<void> =>
    mover
      .noteData(service, nodeId)
      .catch((error: unknown) =>
        log.warning('Cannot check whether a command created data', { service, reason: messageOf(error) }),
      )
      .finally(takeBack)
  return { nodeId, release }
}
