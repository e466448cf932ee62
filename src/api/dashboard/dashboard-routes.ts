import { DASHBOARD_DATA, HOST_HISTORY, NODE_HISTORY, SERVICE_HISTORY } from './schemas.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { NetworkError, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { App } from '../server/fastify-app.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { DASHBOARD_METRICS, DASHBOARD_STATS } from '../../telemetry/contract/dashboard-schemas.ts'
import { HISTORY_POINTS_DEFAULT, type HistoryPoint } from '../../telemetry/contract/machine-metrics.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { routesOf } from '../server/routes.ts'
import { GRAPH } from './requests.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import type { Rights } from '../../access/rights/rights.ts'

const RESOLUTION =
  'Resolution is four seconds for the last 15 minutes, one minute for the last day and one hour for the last 30 days. If there are more points than requested, adjacent points are merged.'

/** Routes for machine and service metrics. Coordinator only. `/ws/dashboard` streams the same data. */
export function registerDashboardRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'dashboard')
  const { dashboard, membership } = needs
  const source = coordinatorPart(dashboard, membership, 'store cluster metrics')
  const figures = (rights: Rights) => sourcesFor(needs, rights).dashboard ?? source()
  /** As in P2P Core 2, `coordinator` refers to the node that receives the request. */
  const idOf = (node: string): NodeId => (node === 'coordinator' ? membership.self().record.nodeId : node)

  route('GET /api/dashboard/metrics', {
    operationId: 'getDashboardMetrics',
    summary: 'Get the latest machine and service metrics of every node',
    response: { 200: DASHBOARD_METRICS },
    handler: async ({ rights }) => figures(rights).metrics(),
  })

  route('GET /api/dashboard/full-data', {
    operationId: 'getDashboardData',
    summary: 'Get the latest metrics and recent history of every node',
    response: {
      200: DASHBOARD_DATA,
    },
    handler: async ({ rights }, reply) => {
      const metrics = figures(rights).metrics()
      const nodeIds = source()
        .machines()
        .map(({ nodeId }) => nodeId)
      const points = pointsPerNode(nodeIds.length)
      const history = nodeIds.map((nodeId): [NodeId, HistoryPoint[]] => [nodeId, source().recent(nodeId, 0, points)])
      const data = { timestamp: metrics.timestamp, metrics, history: Object.fromEntries(history) }
      // Skip schema validation, because validating ten thousand points would block the event loop.
      return reply.type('application/json').send(Buffer.from(JSON.stringify(data)) as never)
    },
  })

  route('GET /api/dashboard/history/{node}', {
    operationId: 'getDashboardHistory',
    summary: 'Get the metric history of a node, oldest first',
    description: RESOLUTION,
    params: z.strictObject({
      node: z
        .string()
        .min(1)
        .max(63)
        .register(SCHEMA_DOCS, { description: 'Node ID, or `coordinator` for the node that receives the request' }),
    }),
    querystring: GRAPH,
    response: {
      200: NODE_HISTORY,
    },
    handler: async ({ params, query: { range, points } }) => {
      const nodeId = idOf(params.node)
      const history = await source().history(nodeId, range, points)
      if (history) return { node_id: nodeId, history, count: history.length }
      const message = `Node ${params.node} has not reported metrics to this coordinator. List nodes with GET /cluster/nodes`
      throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', message, { node: params.node })
    },
  })

  route('GET /api/dashboard/services/{service}/history', {
    operationId: 'getServiceHistory',
    summary: 'Get the call and resource usage history of a service across all nodes, oldest first',
    description: RESOLUTION,
    params: z.strictObject({ service: z.string().min(1).max(63) }),
    querystring: GRAPH,
    response: {
      200: SERVICE_HISTORY,
    },
    handler: async ({ params: { service }, query: { range, points } }) => {
      const history = await source().serviceHistory(service, range, points)
      const usage = await source().serviceUsage(service, range, points)
      if (history) return { service, history, usage, count: history.length }
      const message = `No node has reported service ${service} to this coordinator. List services with "p2p services"`
      throw new RpcError('P2P_SERVICE_NOT_FOUND', message, { service })
    },
  })

  route('GET /api/dashboard/hosts/{host}/history', {
    operationId: 'getHostHistory',
    summary: 'Get the request history of a host across all gateways, oldest first',
    description: RESOLUTION,
    params: z.strictObject({
      host: z.string().min(1).max(1_024).register(SCHEMA_DOCS, { description: 'With `/` as `%2F`' }),
    }),
    querystring: GRAPH,
    response: {
      200: HOST_HISTORY,
    },
    handler: async ({ params: { host }, query: { range, points } }) => {
      const history = await source().hostHistory(host, range, points)
      return { host, history, count: history.length }
    },
  })

  route('GET /api/dashboard/stats', {
    operationId: 'getDashboardStats',
    summary: 'Get the number of reporting nodes and how long metrics have been collected',
    response: { 200: DASHBOARD_STATS },
    handler: async ({ rights }) => figures(rights).stats(),
  })

  route('GET /ws/dashboard', {
    exposeHeadRoute: false,
    operationId: 'watchDashboard',
    summary: 'Stream live dashboard data over a WebSocket (RFC 6455, HTTP/1.1); coordinator only',
    description:
      'Messages are JSON, as described in docs/reference/http.md. A request that does not ask for a WebSocket upgrade gets status 426.',
    response: {},
    handler: async () => {
      throw new RpcError(
        'P2P_HTTP_UPGRADE_REQUIRED',
        '/ws/dashboard is a WebSocket endpoint. Connect with a WebSocket client',
      )
    },
  })
}

/** Maximum number of points across all graphs. Without this limit, the dashboard of a large cluster would load many megabytes when it opens. */
const POINTS_TOTAL_MAX = 10_000
const POINTS_PER_NODE_MIN = 10

/** Returns how many recent points to include per node in a cluster of the given size. */
export function pointsPerNode(nodes: number): number {
  const share = Math.floor(POINTS_TOTAL_MAX / Math.max(1, nodes))
  return Math.max(POINTS_PER_NODE_MIN, Math.min(HISTORY_POINTS_DEFAULT, share))
}
