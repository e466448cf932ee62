import { CLUSTER_NODES, LEADER_HEALTH, NODE_STATUS } from './schemas.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { clusterNodes } from './node-view.ts'
import { addJitter, waitForChange } from '../server/long-poll.ts'
import { INDEX_HEADER, WATCH_QUERY } from '../server/watch-query.ts'
import { responses } from '../server/response-schemas.ts'
import { sourcesFor } from '../../access/rights/scoped-sources.ts'
import { nodeStatus } from './node-status.ts'

/** Routes for the cluster's nodes and this node's status. */
export function registerClusterRoutes(app: App, needs: RouteNeeds): void {
  const { clock, random, membership, feed, watchers } = needs

  app.route({
    method: 'GET',
    url: '/health/leader',
    schema: {
      operationId: 'getLeaderHealth',
      summary: 'Check whether this node is the leader. Returns 503 if it is not',
      tags: ['cluster'],
      response: responses({ 200: LEADER_HEALTH, 503: LEADER_HEALTH }),
    },
    handler: async (_request, reply) => {
      const isLeader = needs.isLeading?.() ?? false
      return reply.code(isLeader ? 200 : 503).send({ node_id: membership.self().record.nodeId, is_leader: isLeader })
    },
  })

  app.route({
    method: 'GET',
    url: '/cluster/nodes',
    schema: {
      operationId: 'listClusterNodes',
      summary: "List the cluster's nodes as seen by this node",
      description:
        'Every response has an `X-P2P-Index` header. If you pass its value as `index`, the request blocks until the next change or until `wait` elapses. With any other `index`, the request returns immediately.',
      tags: ['cluster'],
      querystring: WATCH_QUERY,
      response: responses({ 200: CLUSTER_NODES }),
    },
    handler: async ({ query: { index, wait: waitMs }, caller, rights }, reply) => {
      if (index === feed.index) {
        using _slot = watchers.take(caller)
        await waitForChange({ feed, clock }, { index, waitMs: addJitter(waitMs, random), response: reply.raw })
      }
      void reply.header(INDEX_HEADER, feed.index)
      return clusterNodes({ ...needs, ...sourcesFor(needs, rights) }, clock.wallMs())
    },
  })

  app.route({
    method: 'GET',
    url: '/api/status',
    schema: {
      operationId: 'getStatus',
      summary: "Get this node's identity, uptime, services, member counts and resource usage",
      tags: ['cluster'],
      response: responses({ 200: NODE_STATUS }),
    },
    handler: async ({ rights }) => nodeStatus(needs, rights),
  })
}
