import type { NodeId } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import { type Clock, delay } from '../../base/time.ts'
import { knownPlan } from '../../deploy/coordinator/deployed-services.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { reportsOn, servingNodes } from '../plan/bucket-copies.ts'

/** A bucket pauses while it restarts or gets its copies, and a new leader has no reports at first. */
const WAIT = { pollMs: 250, msMax: 30_000 }

/**
 * Waits for a node that can be asked for a bucket's objects.
 * @param preferred the nodes to try first
 * @throws {DeployError} P2P_DEPLOY_REFUSED
 */
export async function untilServing(
  { clock, state, reconciler }: { clock: Clock; state: DesiredState; reconciler: Reconciler },
  service: string,
  preferred: readonly NodeId[],
  signal: AbortSignal,
): Promise<NodeId> {
  const refusal = (reason: string): DeployError =>
    new DeployError('P2P_DEPLOY_REFUSED', `The bucket ${service} ${reason}`, { service })
  const untilMs = clock.nowMs() + WAIT.msMax

  for (;;) {
    const plan = knownPlan(state, service)
    if (deploymentOf(plan).isStopped)
      throw refusal(`is stopped, so its objects are unavailable. Run: p2p start ${service}`)

    const serving = servingNodes(plan, reportsOn(service, reconciler.reports()))
    const nodeId = preferred.find((each) => serving.includes(each)) ?? serving[0]
    const isLate = clock.nowMs() > untilMs
    const isAboutToRestart = plan.bucketLayout?.phase === 'starting'
    if (nodeId !== undefined && (!isAboutToRestart || isLate)) return nodeId
    if (isLate) throw refusal(`answers no requests. See: p2p why ${service}`)

    await delay(clock, WAIT.pollMs, signal)
  }
}
