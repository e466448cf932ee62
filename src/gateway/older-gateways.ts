import type { NodeId } from '../base/cluster/identity.ts'
import type { Host } from './contract/gateway-admin.ts'
import { formatHost } from './host-name.ts'
import { hasClientRules, HostTable } from './host-table.ts'
import type { Member } from '../base/cluster/member.ts'

/* Gateways of earlier releases ignore host options, and apply a password or pause only to the host that sets it. */

const NAMED_MAX = 5

/**
 * Whether the host must be withheld from older gateways. If any path has an allow list, the whole hostname is withheld: older gateways match
 * only one spelling of a path, so the list could be bypassed.
 */
export function needsNewerGateway(host: Host, table: HostTable): boolean {
  const isRoutedOtherwise = host.port !== undefined || host.stripPrefix === true || host.grpc === true
  return isRoutedOtherwise || table.guardsOf(host.name).some(({ allow }) => allow !== undefined)
}

/** Returns a warning that lists what an older gateway cannot do for these hosts, or undefined if nothing is affected. */
export function olderGatewayWarning(nodeId: NodeId, hosts: readonly Host[]): string | undefined {
  const table = new HostTable(hosts)
  const newerHosts = hosts.filter((host) => needsNewerGateway(host, table))
  const hasPathRule = ({ name, path }: Host): boolean =>
    path !== '/' && table.guardsOf(name).some(({ passwordHash, pause }) => (passwordHash ?? pause) !== undefined)
  const served = hosts.filter((host) => !newerHosts.includes(host))
  const effects = Object.entries({
    'returns 503 for': newerHosts,
    'ignores --sticky, --header and --compress for': served.filter(
      (host) => host.sticky ?? host.headers ?? host.compress,
    ),
    'does not fully enforce passwords and pauses for': served.filter(hasPathRule),
  }).flatMap(([effect, affected]) => (affected.length === 0 ? [] : `${effect} ${formatList(affected)}`))
  if (effects.length === 0) return undefined
  return `${nodeId} runs an older version, which ${effects.join('; ')}. Upgrade that node`
}

/** Explains that a node's release would ignore the client rules of these hosts. An unknown node is judged when it returns. */
export function ignoredClientRules(member: Member | undefined, hosts: () => readonly Host[]): string | undefined {
  if (!member || member.record.features?.includes('rateLimits')) return undefined

  const affected = hosts().filter(hasClientRules)
  if (affected.length === 0) return undefined
  return `${member.record.nodeId} runs a release before 3.19, whose gateway cannot limit or deny the clients of ${formatList(affected)}. Run p2p upgrade`
}

function formatList(hosts: readonly Host[]): string {
  const more = hosts.length > NAMED_MAX ? ` and ${hosts.length - NAMED_MAX} more` : ''
  return hosts.slice(0, NAMED_MAX).map(formatHost).join(', ') + more
}
