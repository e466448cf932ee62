import { messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { onOtherMachines } from '../../base/cluster/other-machines.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, HOUR_MS } from '../../base/time.ts'
import { requireOnline } from '../../backups/contract/destinations.ts'
import { VAULT_RESPONSE } from '../../backups/contract/hosted-vaults.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import type { AskNode } from './open-place.ts'

const CALL_MS_MAX = 60_000

interface NodeDestinationNeeds {
  clock: Clock
  random: Random
  identity: NodeIdentity
  membership: Pick<Membership, 'get'>
  calls: Caller
  hasOtherCoordinators: boolean
}

/** The schedule of a coordinator whose config file has none. Without its vault, nobody could read the backups of services. */
export const DEFAULT_SCHEDULE = {
  everyMs: 6 * HOUR_MS,
  keep: 28,
  places: [],
  credentials: { file: undefined, secretName: undefined },
  excludesKeyFile: true,
} as const

/** Chooses a node on another machine for {@link DEFAULT_SCHEDULE}. An offline node stays chosen unless another can take its place. */
export function nodeChooser(
  membership: Pick<Membership, 'get' | 'members'>,
  coordinator: NodeId,
): (current: NodeId | undefined) => NodeId | undefined {
  return (current) => {
    const others = onOtherMachines(membership.members(), coordinator).map(({ nodeId }) => nodeId)
    if (current !== undefined && others.includes(current)) return current
    return others.sort()[0] ?? (current !== undefined && membership.get(current) ? current : undefined)
  }
}

/** Returns the function with which the leader reaches a `node:NAME` destination on behalf of the backup process. */
export function nodeAsker(needs: NodeDestinationNeeds): (signal: AbortSignal) => AskNode {
  const { identity, membership, calls } = needs
  return (signal) => async (nodeId, request) => {
    if (nodeId === identity.nodeId && !needs.hasOtherCoordinators)
      throw new Error(`${nodeId} is the only coordinator, so a backup there would be lost with it. Choose another node`)
    requireOnline(membership, nodeId)

    const context = contextOfNode(needs, identity, 'orchestrator', CALL_MS_MAX, signal)
    try {
      return VAULT_RESPONSE.parse(
        await calls.call('deploy_agent/use_coordinator_backups', { request }, context, nodeId),
      )
    } catch (cause) {
      throw new Error(`On ${nodeId}: ${messageOf(cause)}`, { cause })
    }
  }
}
