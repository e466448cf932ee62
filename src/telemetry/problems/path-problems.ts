import type { Member } from '../../base/cluster/member.ts'
import { nodeList, type PeerPath } from '../../base/cluster/peer-paths.ts'
import type { Finding } from '../contract/problem.ts'
import { remedyOf } from './causes.ts'

/** Lists the live nodes that other live nodes cannot dial. Only a pair with no path at all is a problem; the other items are informational. */
export function pathProblems(members: readonly Member[]): Finding[] {
  const alive = members.filter(({ status }) => status === 'alive').map(({ record }) => record)
  const isAlive = new Set(alive.map(({ nodeId }) => nodeId))
  const reports = alive.flatMap(({ nodeId: from, paths = [] }) =>
    paths
      .filter(({ nodeId }) => isAlive.has(nodeId))
      .map((path) => ({ from, ...path, command: `p2p ping ${path.nodeId} --from ${from}` })),
  )
  // A missing or relayed channel affects both ends, even if only one has reported it.
  const mirrored = reports
    .filter(({ state }) => state !== 'inbound')
    .map((report) => ({ ...report, from: report.nodeId, nodeId: report.from }))
  const groups = Map.groupBy([...reports, ...mirrored], ({ nodeId, state }) => `${state} ${nodeId}`)
  const peerCount = (nodeId: string): number =>
    new Set(groups.get(`unreachable ${nodeId}`)?.map(({ from }) => from)).size
  // A pair raises one alert, on the node that is cut off from more peers.
  const isBlamed = ({ nodeId, from }: (typeof reports)[number]): boolean =>
    peerCount(nodeId) > peerCount(from) || (peerCount(nodeId) === peerCount(from) && nodeId > from)
  return [...groups.values()].flatMap((group) => itemOf(group, group.some(isBlamed)))
}

/** @param reports reports with the same state about the same node */
function itemOf(reports: readonly (PeerPath & { from: string; command: string })[], isBlamed: boolean): Finding[] {
  const { nodeId, state, command } = reports[0] as (typeof reports)[number]
  const peers = [...new Set(reports.map(({ from }) => from))].sort()
  const names = nodeList(peers)
  const cause = state === 'unreachable' ? 'no-path' : 'indirect-path'
  const remedy = `Test the path: ${command}. ${remedyOf({ cause })}`
  const common = { id: `path/${nodeId}/${state}`, cause, node_id: nodeId, remedy } as const
  if (state === 'unreachable') {
    return [
      {
        ...common,
        severity: isBlamed ? 'warning' : 'info',
        title: `Node ${nodeId} cannot be reached from ${names}`,
        brief: `cannot be reached from ${names}`,
        detail: 'The nodes are alive, but have no direct or relayed connection, so calls and events between them fail.',
      },
    ]
  }
  if (state === 'relayed') {
    const relays = nodeList([...new Set(reports.flatMap(({ relay }) => relay ?? []))])
    const title = `Traffic between ${nodeId} and ${names} is relayed via ${relays}`
    return [{ ...common, severity: 'info', title, detail: 'Neither end can dial the other.' }]
  }
  if (state !== 'inbound') return []
  const title = `${nodeId} is reachable in one direction only: ${names} cannot dial it`
  return [{ ...common, severity: 'info', title, detail: `Calls use the connections that ${nodeId} opens.` }]
}
