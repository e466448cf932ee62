import { getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { delay } from '../../base/time.ts'
import { type Group, isPresent, requireControl, waitUntil } from './group.ts'
import { CERTIFIED_KEY, entryOf } from './roster.ts'

const DEMOTION_MS = 20_000
const GATEWAYS_MS = 10_000
/** Time for the other nodes to replace their channels to a demoted node. Revoking a certificate cuts the channels that were opened with it. */
const CHANNELS_MS = 2_000

/** Revokes the coordinator certificates and operator credentials of nodes that have left the roster, and deletes unused etcd data. */
export async function retireFormerCoordinators(group: Group): Promise<void> {
  const { gossip, control } = group.node
  const { authority, plane } = requireControl(group)
  const store = control.term?.store
  // The coordinators that an unconfirmed backup names may still be running the cluster.
  if (!store || authority.recovery.pendingSinceMs !== undefined) return
  const certified = (await getJson<NodeId[]>(store, CERTIFIED_KEY)) ?? []
  // A node that was killed just after it had moved the state to its vault still has its etcd data.
  if (certified.length > 0 && !group.participant.stored) await group.participant.discard()
  const roster = group.leadership?.roster ?? []
  const former = certified.filter((nodeId) => nodeId !== group.config.nodeId && !entryOf(roster, nodeId))
  if (former.length === 0) return

  const isDemoted = (nodeId: NodeId): boolean =>
    !isPresent(group, nodeId) || gossip.get(nodeId)?.record.role === 'worker'
  await waitUntil(group, DEMOTION_MS, () => former.every(isDemoted))
  // The permits in a gateway's plan are valid only as long as their signer's certificate, so this leader's plans must have arrived.
  const { admin } = plane.gateways
  await waitUntil(group, GATEWAYS_MS, () =>
    admin.gateways().every(({ nodeId }) => admin.gatewayState(nodeId).state !== 'starting'),
  )
  await delay(group.clock, CHANNELS_MS, group.signal)
  for (const nodeId of former) {
    await authority.ca.revokeCoordinator(nodeId)
    await authority.tokenIssuer.deleteOperatorCredential(nodeId)
  }
  await put(store, CERTIFIED_KEY, jsonValue(certified.filter((nodeId) => !former.includes(nodeId))))
}
