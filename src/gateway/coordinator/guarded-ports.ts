import { RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { WEB_PORT } from '../../base/services/open-ports.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { formatHost } from '../host-name.ts'
import { HostTable } from '../host-table.ts'

export interface GuardedPortsNeeds {
  membership: Pick<Membership, 'members'>
  /** Calls `system/check_ports` on a node. */
  checkPorts(nodeId: NodeId, params: { service: string; ports: string[] }): Promise<{ refusal?: string }>
}

/**
 * Says why a changed host would put a login, a password or an allow list in front of a port that other machines can reach, if it would.
 * Only hosts that gain their first such rule or another target count, so a password can always be changed.
 */
export async function openPortProblem(
  needs: GuardedPortsNeeds,
  hosts: readonly Host[],
  changed: Host,
): Promise<string | undefined> {
  const before = new Set(guardedRoutes(hosts).map(({ key }) => key))
  const after = guardedRoutes([...hosts.filter((host) => formatHost(host) !== formatHost(changed)), changed])
  const added = after.filter(({ key }) => !before.has(key))
  const alive = needs.membership.members().filter(({ status }) => status === 'alive')

  for (const [service, routes] of Map.groupBy(added, (route) => route.service)) {
    const params = { service, ports: [...new Set(routes.map(({ port }) => port))] }
    const nodes = alive.filter(({ record }) => record.services.some(({ name }) => name === service))
    const refusals = await Promise.all(nodes.map(({ record }) => refusalOf(needs, record.nodeId, params)))

    const refusal = refusals.find((each) => each !== undefined)
    if (refusal !== undefined) return refusal
  }
  return undefined
}

function guardedRoutes(hosts: readonly Host[]): { key: string; service: string; port: string }[] {
  const table = new HostTable(hosts)
  return hosts.flatMap((host) => {
    const { service, port = WEB_PORT } = host
    if (service === undefined || !table.isRestricted(host)) return []
    return { key: JSON.stringify([formatHost(host), service, port]), service, port }
  })
}

async function refusalOf(
  needs: GuardedPortsNeeds,
  nodeId: NodeId,
  params: Parameters<GuardedPortsNeeds['checkPorts']>[1],
): Promise<string | undefined> {
  try {
    return (await needs.checkPorts(nodeId, params)).refusal
  } catch (error) {
    // A node of 3.20 cannot tell. It reports its open ports once it has been upgraded.
    if (error instanceof RpcError && error.code === 'P2P_RPC_METHOD_NOT_FOUND') return undefined
    throw error
  }
}
