import type { ApiQuery, ApiDeploymentStatus, ApiLiveNode, ApiLogs } from '../../../src/api/types.ts'
import { call } from '../api/http.ts'
import type { ClusterData, ServiceSummary } from './cluster-view.ts'

/**
 * Fetches the cluster state, except metrics, over HTTP. Used when the WebSocket is unavailable.
 * @throws {ApiError} if the node is unreachable or the session is no longer valid
 */
export async function fetchCluster(signal: AbortSignal): Promise<ClusterData> {
  const [{ nodes }, status, deployments] = await Promise.all([
    call('GET /cluster/nodes', { signal }),
    call('GET /api/status', { signal }),
    fetchDeployments(signal),
  ])
  const services = summariesOf(nodes, deployments)
  const cluster = { name: status.cluster, node_id: status.node_id, version: status.version }
  return { cluster, nodes, services, problems: status.problems }
}

/** Fetches a page of log lines, newest first. Pass `cursor=next_cursor` for older lines. @throws {ApiError} */
export function fetchLogs(query: ApiQuery<'GET /api/logs'>, signal?: AbortSignal): Promise<ApiLogs> {
  return call('GET /api/logs', { query, signal })
}

/** Fetches the deployments. Returns an empty list on a worker, which does not store them. */
async function fetchDeployments(signal: AbortSignal): Promise<ApiDeploymentStatus[]> {
  try {
    return (await call('GET /api/deployments', { signal })).deployments
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'P2P_HTTP_COORDINATOR_ONLY') return []
    throw error
  }
}

/**
 * Summarises each service. For services installed with `p2p deploy`, the instance counts come from the coordinator. For other services, they
 * come from the nodes' reports.
 */
function summariesOf(nodes: ApiLiveNode[], deployments: ApiDeploymentStatus[]): ServiceSummary[] {
  const byName = new Map<string, ServiceSummary>()
  for (const node of nodes) {
    for (const [name, { version, status }] of Object.entries(node.services)) {
      const summary = byName.get(name) ?? { name, wanted: 0, running: 0, healthy: 0, versions: [], nodes: [] }
      const isUp = node.status === 'alive'
      summary.wanted += isUp ? 1 : 0
      summary.running += isUp ? 1 : 0
      summary.healthy += isUp && status === 'healthy' ? 1 : 0
      if (!summary.versions.includes(version)) summary.versions.push(version)
      summary.nodes.push(node.node_id)
      byName.set(name, summary)
    }
  }
  for (const { deployment, wanted, running, healthy, instances } of deployments) {
    const nodesOf = [...new Set(instances.map((instance) => instance.node_id))]
    const versions = [...new Set(instances.map((instance) => instance.version))]
    byName.set(deployment.service, {
      name: deployment.service,
      wanted,
      running,
      healthy,
      versions: versions.length > 0 ? versions : [deployment.version],
      nodes: nodesOf,
    })
  }
  return [...byName.values()]
}
