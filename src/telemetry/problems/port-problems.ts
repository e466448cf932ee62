import type { NodeId } from '../../base/cluster/identity.ts'
import { openPortRemedy, openPortText } from '../../base/services/open-ports.ts'
import type { StalePart } from '../../base/system/stale-part.ts'
import type { MetricsReport } from '../contract/dashboard-schemas.ts'
import type { Finding } from '../contract/problem.ts'

export interface PortFacts {
  nodeId: NodeId
  openPorts?: MetricsReport['open_ports']
  staleParts?: readonly StalePart[] | undefined
}

/** An open port that bypasses a host's access rules is a warning for its service. The node's other open ports share one notice. */
export function openPortProblems({ nodeId, openPorts = [], staleParts = [] }: PortFacts): Finding[] {
  // After p2p upgrade, the machine's own command is older than its node, and may not know how to close ports.
  const otherCommand = staleParts.find(({ part }) => part === 'command')
  const remedyOf = (isFixed: boolean): string => {
    const remedy = `${openPortRemedy({ isFixed }, nodeId, true)}.`
    if (isFixed || !otherCommand) return remedy
    return `${remedy} The CLI on ${nodeId} is of another release. To update it first, ${otherCommand.remedy}`
  }

  const guarded = openPorts.filter((each) => each.is_guarded)
  const onePerService = new Map(guarded.map((each) => [each.service, each]))
  const findings = [...onePerService.values()].map(
    (open): Finding => ({
      id: `ports/${nodeId}/${open.service}`,
      cause: 'open-port',
      severity: 'warning',
      title: `Other machines can reach ${open.service} without passing its host's access rules`,
      detail: `${openPortText(open, nodeId)}.`,
      remedy: remedyOf(open.is_fixed),
      node_id: nodeId,
      service: open.service,
    }),
  )

  const others = openPorts.filter((each) => !each.is_guarded)
  if (others.length === 0) return findings

  const listed = others.map(({ service, port }) => `${service} (${port})`).join(', ')
  const notice: Finding = {
    id: `ports/${nodeId}`,
    cause: 'open-port',
    severity: 'info',
    title: `Other machines can reach the ports of programs on ${nodeId}`,
    detail: `No firewall rule is known to close the ports of ${listed}.`,
    remedy: `${remedyOf(false)} If a service's file does not list the port, the service's log says why the port is open.`,
    node_id: nodeId,
  }
  return [...findings, notice]
}
