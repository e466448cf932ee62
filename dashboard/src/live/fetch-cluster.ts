import type { ApiQuery, ApiLogs } from '../../../src/api/types.ts'
import { serviceStatesWithoutLeader } from '../../../src/telemetry/contract/service-states.ts'
import { call } from '../api/http.ts'
import type { ClusterData, ServiceSummary } from './cluster-view.ts'

/**
 * Fetches the cluster state, except metrics, over HTTP. Used when the WebSocket is unavailable.
 * @throws {ApiError} if the node is unreachable or the session is no longer valid
 */
export async function fetchCluster(signal: AbortSignal): Promise<ClusterData> {
  const [{ nodes }, status, states] = await Promise.all([
    call('GET /cluster/nodes', { signal }),
    call('GET /api/status', { signal }),
    fetchServices(signal),
  ])
  const services = states ?? serviceStatesWithoutLeader(nodes, [])
  const cluster = { name: status.cluster, node_id: status.node_id, version: status.version }
  return { cluster, nodes, services, problems: status.problems }
}

/** Fetches a page of log lines, newest first. Pass `cursor=next_cursor` for older lines. @throws {ApiError} */
export function fetchLogs(query: ApiQuery<'GET /api/logs'>, signal?: AbortSignal): Promise<ApiLogs> {
  return call('GET /api/logs', { query, signal })
}

/** Returns undefined unless the node is the leader. */
async function fetchServices(signal: AbortSignal): Promise<ServiceSummary[] | undefined> {
  try {
    return (await call('GET /api/services', { signal })).services
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'P2P_HTTP_COORDINATOR_ONLY') return undefined
    throw error
  }
}
