/**
 * How a node reaches a live peer that it cannot dial. `inbound`: over a channel that the peer opened. `relayed`: through a third node.
 * `unreachable`: not at all.
 */
export const PATH_STATES = ['unreachable', 'relayed', 'inbound'] as const
export type PathState = (typeof PATH_STATES)[number]

/** Maximum number of paths in a gossip record. The worst paths are listed first. */
export const PATHS_MAX = 32

export interface PeerPath {
  nodeId: string
  /** One of {@link PATH_STATES}, or a value from a newer release. */
  state: string
  /** Set for a relayed path. */
  relay?: string
}

/**
 * Returns the relay between two nodes if no other node could replace it.
 * @param nodes the live nodes, with the paths that they report
 */
export function onlyRelay(
  nodes: readonly { nodeId: string; paths?: readonly PeerPath[] | undefined }[],
  from: string,
  to: string,
): string | undefined {
  const reported = (a: string, b: string): PeerPath | undefined =>
    nodes.find(({ nodeId }) => nodeId === a)?.paths?.find(({ nodeId, state }) => nodeId === b && state !== 'inbound')
  const indirect = (a: string, b: string): PeerPath | undefined => reported(a, b) ?? reported(b, a)
  const relay = indirect(from, to)?.relay
  if (relay === undefined) return undefined
  const canRelay = (nodeId: string): boolean =>
    ![from, to, relay].includes(nodeId) && !indirect(from, nodeId) && !indirect(to, nodeId)
  return nodes.some(({ nodeId }) => canRelay(nodeId)) ? undefined : relay
}

/** Maximum number of nodes named in one phrase. */
const NAMES_MAX = 3

/** Summarises one node's paths in short phrases, worst first, such as `relayed to office via cloud`. */
export function describePaths(paths: readonly { node_id: string; state: string; relay?: string }[] = []): string[] {
  const groups = Map.groupBy(paths, ({ state, relay }) => `${state} ${relay}`)
  return [...groups.values()].flatMap((group) => {
    const { state, relay } = group[0] as (typeof group)[number]
    const names = nodeList(group.map(({ node_id: nodeId }) => nodeId))
    if (state === 'unreachable') return `cannot reach ${names}`
    if (state === 'relayed') return `relayed to ${names} via ${relay}`
    return state === 'inbound' ? `inbound only from ${names}` : []
  })
}

/** Formats node IDs as `a, b, c and 4 more`. */
export function nodeList(nodeIds: readonly string[]): string {
  const more = nodeIds.length - NAMES_MAX
  return nodeIds.slice(0, NAMES_MAX).join(', ') + (more > 0 ? ` and ${more} more` : '')
}
