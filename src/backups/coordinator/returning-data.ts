import { isOnline, type Membership } from '../../base/cluster/member.ts'
import type { Deployment, DeployPlan } from '../../deploy/contract/deployment.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { directoriesIn } from '../../deploy/plan/move-group.ts'
import type { BackupRecords, LeftPlace } from './backup-records.ts'

export interface ReturningDataNeeds {
  state: Pick<DesiredState, 'plans' | 'directories' | 'dataLeftOn'>
  membership: Pick<Membership, 'get'>
  reconciler: Pick<Reconciler, 'installationOf'>
  records: BackupRecords
}

/**
 * Records whether a deploy returns to the data that a removed service has left. That data is newer than its backups, so
 * nobody is about to restore one, and its interim and continuous backups go on at once. Call it before the deployment is stored.
 */
export async function recordReturningData(
  { state, membership, reconciler, records }: ReturningDataNeeds,
  { deployment, preview }: { deployment: Deployment; preview: DeployPlan },
): Promise<void> {
  // A job has no nodes between its runs.
  const planned = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))

  for (const name of directoriesOf(deployment)) {
    const { leftBy, backups = [], continuedFrom } = records.all.get(name) ?? {}
    if (!leftBy || state.plans().some((plan) => directoriesIn(plan).includes(name))) continue

    // The cluster forgets these nodes when a user deletes the data.
    const { place } = state.directories().find(({ directory }) => directory === name) ?? {}
    const holders = place ? [place.nodeId] : state.dataLeftOn(name)
    const isUsedAgain = ({ nodeId, installation }: LeftPlace): boolean =>
      holders.includes(nodeId) &&
      isOnline(membership.get(nodeId)) &&
      installation === reconciler.installationOf(nodeId) &&
      (planned.length === 0 || planned.includes(nodeId))

    const isReturning = leftBy.project === deployment.project && leftBy.places?.some(isUsedAgain)
    const newest = isReturning ? backups[0]?.id : undefined
    if (newest !== continuedFrom) await records.update(name, { continuedFrom: newest })
  }
}
