import type { ApiClusterNode } from '../../api/types.ts'

/** Returns the nodes that have not left and have these labels. As in a placement, `role` and `node` count as labels. */
export function matchingNodes(nodes: readonly ApiClusterNode[], required: object): ApiClusterNode[] {
  return nodes.filter(({ node_id: node, role, status, metadata }) => {
    const own: Record<string, string> = { ...metadata.labels, role, node }
    return status !== 'left' && Object.entries(required).every(([name, value]) => own[name] === String(value))
  })
}
