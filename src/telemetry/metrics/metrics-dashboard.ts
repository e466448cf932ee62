import { z } from 'zod'
import { NetworkError, RpcError } from '../../base/errors.ts'
import { type NodeId, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { ownValue } from '../../base/json/own-value.ts'
import { type Caller, defineService, method, type ServiceDefinition } from '../../service/index.ts'
import {
  DASHBOARD_METRICS,
  DASHBOARD_STATS,
  NODE_REPORT,
  NODE_SERVICE,
  type NodeService,
} from '../contract/dashboard-schemas.ts'
import {
  HISTORY_POINT,
  HISTORY_POINTS_DEFAULT,
  HISTORY_POINTS_MAX,
  HISTORY_RANGES,
} from '../contract/machine-metrics.ts'
import type { ClusterMetrics } from './cluster-metrics.ts'

export interface MetricsDashboardNeeds {
  clock: Clock
  /** Forwards a user's request to the target node. */
  calls: Caller
  metrics: ClusterMetrics
  /** This coordinator's ID. As in P2P Core 2, callers may use the alias `coordinator` instead. */
  nodeId: NodeId
}

const NOTHING = z.strictObject({})
const NODE = z.string().min(1).max(63).describe('Node ID, or `coordinator` for the coordinator that handles the call')
const SERVICE_NAME = z.string().min(1).max(63)
/** The reporting interval that is included in the response to each report. Nodes ignore this value and use their own setting. */
const REPORT_INTERVAL_S = 4
/** Upper limit on how long a service may take to stop and start again. */
const CONTROL_MS_MAX = 60_000

/** Creates a coordinator's `metrics_dashboard` service, which receives the nodes' reports and serves queries about them. */
export function createMetricsDashboardService(
  { clock, calls, metrics, nodeId: self }: MetricsDashboardNeeds,
  options: { softwareVersion: string },
): ServiceDefinition {
  const idOf = (node: string): NodeId => (node === 'coordinator' ? self : node)

  const servicesOf = (node: string): Record<string, NodeService> => {
    const { coordinator, workers } = metrics.metrics()
    const nodeId = idOf(node)
    const services = nodeId === self ? coordinator.services : ownValue(workers, nodeId)?.services
    if (!services) throw unknownNode(node)
    return services
  }

  return defineService({
    name: 'metrics_dashboard',
    version: options.softwareVersion,
    description: 'Metrics from all nodes in the cluster',
    methods: {
      report_metrics: method({
        description: "Receives a node's metrics report",
        public: true,
        requiredRole: 'admin',
        params: NODE_REPORT,
        result: z.object({
          status: z.literal('received'),
          worker_id: z.string(),
          timestamp: z.string().describe('ISO 8601, UTC'),
          next_report_interval: z.number().describe('Seconds'),
        }),
        handler(report, { caller }) {
          const nodeId = reporterOf(caller, report.worker_id)
          if (!metrics.report(nodeId, report)) {
            throw new RpcError('P2P_RPC_OVERLOADED', 'This coordinator cannot store metrics for any more nodes')
          }
          return {
            status: 'received' as const,
            worker_id: nodeId,
            timestamp: new Date(clock.wallMs()).toISOString(),
            next_report_interval: REPORT_INTERVAL_S,
          }
        },
      }),
      get_cluster_metrics: method({
        description: 'Returns the latest machine and service metrics of every node',
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: DASHBOARD_METRICS,
        handler: () => metrics.metrics(),
      }),
      get_metrics_history: method({
        description: "Returns a node's metric history, oldest first",
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({
          node_id: NODE,
          range: z.enum(HISTORY_RANGES).default('15m'),
          points: z.int().min(1).max(HISTORY_POINTS_MAX).default(HISTORY_POINTS_DEFAULT),
        }),
        result: z.object({ node_id: z.string(), history: z.array(HISTORY_POINT), count: z.int() }),
        async handler({ node_id: node, range, points }) {
          const history = await metrics.history(idOf(node), range, points)
          if (!history) throw unknownNode(node)
          return { node_id: idOf(node), history, count: history.length }
        },
      }),
      get_dashboard_stats: method({
        description: "Returns the number of reporting nodes and the dashboard's uptime",
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: DASHBOARD_STATS,
        handler: () => metrics.stats(),
      }),
      get_cluster_services: method({
        description: "Returns each service's instances, versions and calls across all nodes",
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: z.object({ services: z.array(z.record(z.string(), z.unknown())), total: z.int() }),
        handler() {
          const services = metrics.services()
          return { services: services.map((service) => ({ ...service })), total: services.length }
        },
      }),
      get_service_metrics: method({
        description: 'Returns the metrics of one service on one node',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({ node_id: NODE, service_name: SERVICE_NAME }),
        result: z.object({ node_id: z.string(), service_name: z.string(), metrics: NODE_SERVICE }),
        handler({ node_id: node, service_name: name }) {
          const services = servicesOf(node)
          const found = ownValue(services, name)
          if (!found)
            throw new RpcError('P2P_SERVICE_NOT_FOUND', `Node ${idOf(node)} has not reported a service named ${name}`)
          return { node_id: idOf(node), service_name: name, metrics: found }
        },
      }),
      get_service_data: method({
        description: 'Returns the services of every node, grouped by node',
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: z.object({
          timestamp: z.string(),
          service_data: z.record(z.string(), z.record(z.string(), NODE_SERVICE)),
        }),
        handler() {
          const { timestamp, coordinator, workers } = metrics.metrics()
          const byNode = Object.entries(workers).map(([nodeId, { services }]) => [nodeId, services] as const)
          return {
            timestamp,
            service_data: Object.fromEntries([[coordinator.node_id, coordinator.services] as const, ...byNode]),
          }
        },
      }),
      control_service: method({
        description: 'Starts, stops or restarts a service on one node, and responds when the action is complete',
        public: true,
        requiredRole: 'operator',
        timeoutMs: CONTROL_MS_MAX,
        params: z.strictObject({
          worker_id: NODE,
          service_name: SERVICE_NAME,
          action: z.enum(['start', 'stop', 'restart']),
        }),
        result: z.object({
          success: z.literal(true),
          worker_id: z.string(),
          service_name: z.string(),
          action: z.string(),
        }),
        async handler({ worker_id: node, service_name: name, action }, call) {
          const { caller, relayedBy, traceId, spanId, hops = 0, deadlineMs, signal } = call
          const passedOn = { caller, relayedBy, traceId, parentSpanId: spanId, hops: hops + 1, deadlineMs, signal }
          const params = { service_name: name, action }
          // Forward the identity of the original caller, so that the target node can decide whether the action is allowed.
          await calls.call('deploy_agent/control_service', params, passedOn, idOf(node))
          return { success: true as const, worker_id: idOf(node), service_name: name, action }
        },
      }),
      clear_metrics_history: method({
        description: 'Deletes the metric history of one node or all nodes',
        public: true,
        requiredRole: 'admin',
        params: z.strictObject({ node_id: NODE.optional() }),
        result: z.object({ success: z.literal(true), cleared: z.int().describe('Number of nodes cleared') }),
        handler: async ({ node_id: node }) => ({
          success: true as const,
          cleared: await metrics.clear(node === undefined ? undefined : idOf(node)),
        }),
      }),
    },
  })
}

/** Only a node itself may submit its metrics; services and users may not. */
function reporterOf(caller: Principal, claimed: string): NodeId {
  if (caller.kind === 'node' && caller.service === undefined && caller.nodeId === claimed) return caller.nodeId
  const message = `${principalLabel(caller)} may not call metrics_dashboard/report_metrics for ${claimed}: only a node itself may submit its metrics`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { method: 'metrics_dashboard/report_metrics' })
}

function unknownNode(node: string): NetworkError {
  const message = `Node ${node} has not reported any metrics to this coordinator. Run "p2p nodes" to list the nodes`
  return new NetworkError('P2P_NETWORK_NODE_UNKNOWN', message, { node })
}
