import type { Registry } from 'prom-client'
import { z } from 'zod'
import { ROLES } from '../../base/cluster/identity.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { metricsDocument } from './metrics-document.ts'
import { routesOf } from '../server/routes.ts'
import { GET_METRICS_QUERY } from './requests.ts'

const METRICS_TARGETS = z.array(
  z.object({ targets: z.array(z.string()), labels: z.object({ node: z.string(), role: z.enum(ROLES) }) }),
)

const PROMETHEUS_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

/** Routes that serve this node's metrics (as Prometheus text or JSON) and that let Prometheus discover the other nodes. */
export function registerMetricsRoute(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'metrics')
  let registry: Promise<Registry> | undefined

  route('GET /metrics', {
    operationId: 'getMetrics',
    summary: 'Get metrics in the Prometheus text format or as JSON',
    querystring: GET_METRICS_QUERY,
    response: {
      200: {
        description: 'All metrics of this node',
        content: {
          [PROMETHEUS_TYPE]: { schema: z.string() },
          'application/json': { schema: z.record(z.string(), z.unknown()) },
        },
      },
    },
    handler: async (request, reply) => {
      if (request.query.format === 'json') return reply.type('application/json').send(metricsDocument(needs))
      registry ??= import('./metrics-registry.ts').then(({ createMetricsRegistry }) => createMetricsRegistry(needs))
      return reply.type(PROMETHEUS_TYPE).send(await (await registry).metrics())
    },
  })

  route('GET /metrics/targets', {
    operationId: 'listMetricsTargets',
    summary: "List the cluster's nodes as Prometheus targets (HTTP service discovery)",
    response: { 200: METRICS_TARGETS },
    // A stopped node remains a scrape target until a user runs "p2p nodes remove". Otherwise the node would vanish from graphs every time it
    // restarts.
    handler: async () =>
      needs.membership
        .members()
        .filter(({ record }) => record.addresses.length > 0)
        .map(({ record }) => ({
          targets: record.addresses.slice(0, 1),
          labels: { node: record.nodeId, role: record.role },
        })),
  })
}
