import type { Http2Stream } from 'node:http2'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { parseUse, type UsePermit } from '../../base/services/uses.ts'
import type { LocalTargets } from './local-target.ts'
import type { UseConnections } from './use-connections.ts'
import type { RevocableConnections } from './revocable-connections.ts'

export interface UseRouterNeeds {
  random: Random
  membership: Pick<Membership, 'self' | 'get' | 'members'>
  local: LocalTargets
  remote: UseConnections
  revocable: RevocableConnections
  permit(target: string): UsePermit | undefined
}

/**
 * Connects to an instance of a target, trying each of its nodes once. Healthy nodes come first, starting with this node. Only the nodes in
 * the permit are tried, so a node cannot attract connections by claiming in its record that it runs the service.
 * @throws {Error} with the reasons
 */
export async function connectToTarget<Local>(
  needs: Omit<UseRouterNeeds, 'local'> & {
    local: Pick<LocalTargets, 'instances'> & { connect(target: string): Promise<Local | undefined> }
  },
  target: string,
  method: 'POST' | 'HEAD',
): Promise<Local | Http2Stream> {
  const { membership, local, remote, random } = needs
  const { service } = parseUse(target)
  const self = membership.self().record.nodeId
  const permit = needs.permit(target)
  const rankOf = (nodeId: NodeId): number => {
    if (nodeId === self) return local.instances(target).some(({ health }) => health === 'healthy') ? 0 : 3
    const { status, record } = membership.get(nodeId) ?? {}
    const isHealthy = record?.services.some(({ name, health }) => name === service && health === 'healthy')
    return (status === 'alive' && !remote.isSilent(nodeId) ? (isHealthy ? 1 : 4) : 5) + random.float()
  }
  // A service in a local folder has no permit, and can use only the services on its own node.
  const ranked = (permit?.to ?? [self]).map((nodeId) => ({ nodeId, rank: rankOf(nodeId) }))
  const openRemote = async (nodeId: NodeId): Promise<Http2Stream | undefined> => {
    const stream = await remote.open(nodeId, target, method)
    if (permit?.isRedundant)
      return needs.revocable.add(stream, () => isOnline(membership.get(nodeId))) ? stream : undefined
    const isAllowed = (): boolean => needs.permit(target)?.to.includes(nodeId) ?? true
    return !permit?.isExclusive || needs.revocable.add(stream, isAllowed) ? stream : undefined
  }
  const reasons: string[] = []
  for (const { nodeId } of ranked.sort((a, b) => a.rank - b.rank)) {
    try {
      if (nodeId !== self && !isOnline(membership.get(nodeId))) throw new Error('the node is not responding')
      const connection = await (nodeId === self ? local.connect(target) : openRemote(nodeId))
      if (connection) return connection
      throw new Error('no instance accepts connections on that port')
    } catch (error) {
      reasons.push(`${nodeId}: ${messageOf(error)}`)
    }
  }
  if (!permit) reasons.push('Only a service deployed with p2p deploy can use a service on another node')
  throw new Error(reasons.slice(0, 3).join('. ') || `${service} is not running on any node`)
}
