import { toSnakeCase } from '../../base/json/field-names.ts'
import { isoTime } from '../../base/time.ts'
import { CLUSTER_NODES, LEADER_HEALTH, NODE_STATUS } from './schemas.ts'
import type { App } from '../server/fastify-app.ts'
import { healthOf } from './health.ts'
import type { Problem } from '../../telemetry/contract/problem.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { clusterNodes, memberCounts } from './node-view.ts'
import { addJitter, waitForChange } from '../server/long-poll.ts'
import { INDEX_HEADER, WATCH_QUERY } from '../server/watch-query.ts'
import { responses } from '../server/response-schemas.ts'
import { sourcesFor } from '../../access/rights/scoped-sources.ts'

/** Routes for the cluster's nodes and this node's status. */
export function registerClusterRoutes(app: App, needs: RouteNeeds): void {
  const { clock, random, membership, services, nodeFacts, feed, watchers, trustAdmin } = needs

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
    handler: async ({ rights }) => {
      const { record } = membership.self()
      const { hasService } = rights.visible()
      const health = healthOf({
        clock,
        services: { list: () => services.list().filter(({ name }) => hasService(name)) },
        nodeId: () => record.nodeId,
      })
      // Problems quote the output of services.
      const problems = rights.seesAll || rights.isMember ? sourcesFor(needs, rights).problems?.list() : undefined
      const attention = problems?.all.filter((each) => each.severity !== 'info' && !each.is_of_preview)
      const notices = problems?.all.filter(isNotice) ?? []
      const [unprotected = [], beside = []] = ['no-service-backup', 'backup-beside-data'].map((wanted) =>
        problems?.all.flatMap(({ cause, service = '' }) => (cause === wanted ? service : [])),
      )
      const unconfined =
        problems?.all.flatMap(({ cause, severity, node_id: id = '' }) =>
          cause === 'no-sandbox' && severity === 'info' ? id : [],
        ) ?? []
      const installations = problems?.all.filter(({ cause }) => cause === 'stale-installation') ?? []
      const toReboot =
        problems?.all.flatMap(({ cause, node_id: id = '' }) => (cause === 'needs-reboot' ? id : [])) ?? []
      const hasProblem = attention?.some(({ node_id: subject }) => subject === record.nodeId) === true
      const { certificateNotAfterMs, refusal, memoryRssBytes, storageBytes, sharedCache, backup, recoverySinceMs } =
        rights.seesAll ? nodeFacts() : {}
      return {
        node_id: record.nodeId,
        role: record.role,
        cluster: record.cluster,
        version: record.softwareVersion,
        status: hasProblem ? 'degraded' : health.status,
        started_at: isoTime(record.startedAtMs),
        uptime_s: Math.max(0, Math.round((clock.wallMs() - record.startedAtMs) / 1000)),
        addresses: record.addresses,
        services: health.services,
        members: memberCounts(membership),
        certificate: {
          serial: record.certificateSerial,
          ...(certificateNotAfterMs !== undefined && { not_after: isoTime(certificateNotAfterMs) }),
          ...(refusal && { refused: refusal }),
        },
        ...(attention && {
          attention,
          problems: problems?.groups.filter((group) => !group.is_of_preview),
          cluster_status: attention.length > 0 ? ('degraded' as const) : ('healthy' as const),
        }),
        ...(trustAdmin && rights.seesAll && { waiting_nodes: trustAdmin.pending().map((node) => node.node_id) }),
        ...(memoryRssBytes !== undefined && { memory_rss_bytes: memoryRssBytes }),
        ...(storageBytes !== undefined && { storage_bytes: storageBytes }),
        ...(sharedCache && { shared_cache: toSnakeCase(sharedCache) }),
        ...(backup && { backup }),
        ...(unprotected.length > 0 && { data_without_backup: [...new Set(unprotected)].sort() }),
        ...(beside.length > 0 && { data_beside_backup: [...new Set(beside)].sort() }),
        ...(unconfined.length > 0 && { nodes_without_sandbox: unconfined.sort() }),
        ...(toReboot.length > 0 && { nodes_needing_reboot: toReboot.sort() }),
        ...(notices.length > 0 && { notices }),
        ...(installations.length > 0 && { stale_installations: installations }),
        ...(recoverySinceMs !== undefined && { recovery_since: isoTime(recoverySinceMs) }),
        timestamp: health.timestamp,
      }
    },
  })
}

/** Whether the status lists a problem without calling the cluster degraded. */
function isNotice({ severity, cause, is_of_preview: isOfPreview = false }: Problem): boolean {
  if (severity !== 'info') return isOfPreview
  return cause === 'repository' || cause === 'image-advisory'
}
