import { RpcError } from '../../base/errors.ts'
import { OLD_NODE_REMEDY, oldNodeCause } from '../../base/version-floor.ts'
import { CLUSTER_NODES, LEADER_HEALTH, NODE_STATUS } from './schemas.ts'
import type { App } from '../server/fastify-app.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { clusterNodes } from './node-view.ts'
import { addJitter, waitForChange } from '../server/long-poll.ts'
import { INDEX_HEADER, WATCH_QUERY } from '../server/watch-query.ts'
import { routesOf } from '../server/routes.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import { nodeStatus } from './node-status.ts'

/** Routes for the cluster's nodes and this node's status. */
export function registerClusterRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'cluster')
  const { clock, random, membership, feed, watchers } = needs

  route('GET /health/leader', {
    operationId: 'getLeaderHealth',
    summary: 'Check whether this node is the leader. Returns 503 if it is not',
    response: { 200: LEADER_HEALTH, 503: LEADER_HEALTH },
    handler: async (_request, reply) => {
      const isLeader = needs.isLeading?.() ?? false
      return reply.code(isLeader ? 200 : 503).send({ node_id: membership.self().record.nodeId, is_leader: isLeader })
    },
  })

  route('GET /cluster/nodes', {
    operationId: 'listClusterNodes',
    summary: "List the cluster's nodes as seen by this node",
    description:
      'Every response has an `X-P2P-Index` header. If you pass its value as `index`, the request blocks until the next change or until `wait` elapses. With any other `index`, the request returns immediately.',
    querystring: WATCH_QUERY,
    response: { 200: CLUSTER_NODES },
    handler: async ({ query: { index, wait: waitMs }, caller, rights }, reply) => {
      if (index === feed.index) {
        using _slot = watchers.take(caller)
        await waitForChange({ feed, clock }, { index, waitMs: addJitter(waitMs, random), response: reply.raw })
      }
      void reply.header(INDEX_HEADER, feed.index)
      return clusterNodes({ ...needs, ...sourcesFor(needs, rights) }, clock.wallMs())
    },
  })

  void app.register(async (plugin: App) => {
    // The body of this request never ends.
    plugin.addContentTypeParser('*', (_request, _payload, done) => done(null))
    routesOf(plugin, 'cluster')('POST /p2p/v1/channel', {
      operationId: 'openChannel',
      summary: 'Tell a node that speaks only the first channel protocol how to upgrade, with status 426',
      response: {},
      handler: async ({ caller }) => {
        const cause = oldNodeCause(caller.kind === 'node' ? caller.nodeId : '', '3.0')
        throw new RpcError('P2P_HTTP_UPGRADE_REQUIRED', `${cause}. ${OLD_NODE_REMEDY}`)
      },
    })
  })

  route('GET /api/status', {
    operationId: 'getStatus',
    summary: "Get this node's identity, uptime, services, member counts and resource usage",
    response: { 200: NODE_STATUS },
    handler: async ({ rights }) => nodeStatus(needs, rights),
  })
}
