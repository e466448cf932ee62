import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { PROBLEM, PROBLEM_GROUP } from '../../telemetry/contract/problem.ts'

const SERVICE_COUNTS = z.object({ total: z.int(), healthy: z.int(), degraded: z.int() })

export const HEALTH = z
  .object({
    /** `degraded` means that the node responds but a service has failed. */
    status: z.enum(['healthy', 'degraded']),
    node_id: z.string(),
    /** `degraded` counts the services that have failed or are failing. A service that is starting or stopping counts only towards `total`. */
    services: SERVICE_COUNTS,
    timestamp: z.iso.datetime(),
  })
  .register(SCHEMA_DOCS, { id: 'Health' })

export const LEADER_HEALTH = z.object({ node_id: z.string(), is_leader: z.boolean() })

export const CLUSTER_NODE = z
  .object({
    node_id: z.string(),
    address: z.string().register(SCHEMA_DOCS, { description: 'The first of `addresses`' }),
    port: z.int(),
    role: z.enum(['coordinator', 'worker']),
    status: z.enum(['alive', 'suspected', 'dead', 'left']),
    drain: z.enum(['draining', 'drained']).optional().register(SCHEMA_DOCS, {
      description:
        'Set by a coordinator while no services may be placed on the node. The value is `draining` while the node still runs deployed services or holds tasks, and `drained` after that',
    }),
    attention: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description:
        'Problems with a node that is still reachable, described in one sentence each. Set only by a coordinator',
    }),
    paths: z
      .array(z.object({ node_id: z.string(), state: z.string(), relay: z.string().optional() }))
      .optional()
      .register(SCHEMA_DOCS, {
        description:
          'Up to 32 live nodes that this node cannot dial, with the most severe state first. `state` is `unreachable`, `relayed` (through `relay`) or `inbound` (only the other node can connect)',
      }),
    services: z.record(
      z.string(),
      z.object({
        version: z.string(),
        status: z.enum(['starting', 'healthy', 'failing', 'stopping', 'stopped']),
        description: z.string(),
        methods: z.array(z.string()),
      }),
    ),
    addresses: z.array(z.string()),
    last_seen: z.iso.datetime().register(SCHEMA_DOCS, {
      description: 'When the node was last known to be alive. For a live node, this is the current time',
    }),
    metadata: z.object({
      started_at: z.iso.datetime(),
      version: z.string(),
      cpus: z.int(),
      memory_bytes: z.number(),
      labels: z.record(z.string(), z.string()),
      platform: z.string().optional().register(SCHEMA_DOCS, { description: 'Such as `linux-x64`' }),
      servers: z.array(z.string()).optional().register(SCHEMA_DOCS, {
        description: 'The servers that were installed when the node started, such as `postgres:17.2`',
      }),
      nodejs: z.string().optional().register(SCHEMA_DOCS, {
        description: 'The version of Node.js that the node and its gateway run on',
      }),
      runtimes: z.record(z.string(), z.string()).optional().register(SCHEMA_DOCS, {
        description:
          'The versions of `node`, `python`, `php`, `ruby` and `go` that the node had when it started, or `unknown`',
      }),
    }),
    capabilities: z
      .array(z.string())
      .register(SCHEMA_DOCS, { description: 'Names of the healthy services on the node' }),
  })
  .register(SCHEMA_DOCS, { id: 'ClusterNode' })

export const CLUSTER_NODES = z
  .object({
    nodes: z.array(CLUSTER_NODE),
    cluster_size: z.int().register(SCHEMA_DOCS, { description: 'Number of nodes that are alive or suspected' }),
    coordinators: z.int(),
    workers: z.int(),
  })
  .register(SCHEMA_DOCS, { id: 'ClusterNodes' })

/** Payload of a `member` event. */
export const MEMBER_EVENT = z.object({
  node: CLUSTER_NODE,
  previous_status: CLUSTER_NODE.shape.status.nullable().register(SCHEMA_DOCS, {
    description: 'Null for a new node',
  }),
  is_removed: z.literal(true).optional().register(SCHEMA_DOCS, {
    description: 'The node has been removed from the list; `node` is its last known state',
  }),
})

export const BACKUP_STATUS = z
  .object({
    places: z
      .array(
        z.object({
          to: z.string(),
          last_good: z.iso.datetime().optional(),
          entries: z.int().optional(),
          failure: z.string().optional(),
        }),
      )
      .register(SCHEMA_DOCS, {
        description: 'Scheduled backups. A backup counts as good once a test restore has succeeded',
      }),
    services_only_here: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description:
        'Services whose bundle is not stored on any other node. These services must be redeployed after a restore',
    }),
    by_hand: z.iso.datetime().optional(),
    restored_from: z.string().optional().register(SCHEMA_DOCS, {
      description: "File name of the backup that was used for this coordinator's most recent restore",
    }),
    is_missing: z
      .boolean()
      .register(SCHEMA_DOCS, { description: 'Whether the last seven days have passed without a backup' }),
    recovery_key_tried: z.iso
      .datetime()
      .optional()
      .register(SCHEMA_DOCS, { description: 'When the recovery key was last verified' }),
  })
  .register(SCHEMA_DOCS, { id: 'BackupStatus' })

export const NODE_STATUS = z
  .object({
    node_id: z.string(),
    role: z.enum(['coordinator', 'worker']),
    cluster: z.string(),
    version: z.string(),
    status: z.enum(['healthy', 'degraded']).register(SCHEMA_DOCS, {
      description:
        '`degraded` means that a service on this node has failed, or that the coordinator reports a problem with the node',
    }),
    cluster_status: z.enum(['healthy', 'degraded']).optional().register(SCHEMA_DOCS, {
      description:
        'Coordinator only: `degraded` means that `attention` lists a problem, such as a service that is down on any node',
    }),
    started_at: z.iso.datetime(),
    uptime_s: z.number(),
    addresses: z.array(z.string()),
    services: SERVICE_COUNTS,
    members: z.object({ alive: z.int(), suspected: z.int(), dead: z.int(), left: z.int() }),
    certificate: z.object({
      serial: z.string(),
      not_after: z.iso.datetime().optional(),
      refused: z.object({ reason: z.string(), fingerprint: z.string().optional() }).optional().register(SCHEMA_DOCS, {
        description: 'Why the cluster rejects this node, and the fingerprint of the key that is waiting for approval',
      }),
    }),
    attention: z.array(PROBLEM).optional().register(SCHEMA_DOCS, {
      description: 'Coordinator only: problems anywhere in the cluster, worst first',
    }),
    problems: z.array(PROBLEM_GROUP).optional().register(SCHEMA_DOCS, {
      description: 'Coordinator only: the same problems, grouped by their cause, worst first',
    }),
    waiting_nodes: z
      .array(z.string())
      .optional()
      .register(SCHEMA_DOCS, { description: 'Coordinator only: nodes that are waiting for approval' }),
    memory_rss_bytes: z.number().optional(),
    storage_bytes: z.number().optional(),
    shared_cache: z
      .object({ server: z.string(), is_ready: z.boolean(), problem: z.string().optional() })
      .optional()
      .register(SCHEMA_DOCS, {
        description:
          'The Redis server that is configured in `redis_url`. If the server is unavailable, the reason is included',
      }),
    backup: BACKUP_STATUS.optional().register(SCHEMA_DOCS, { description: 'Coordinator only' }),
    data_without_backup: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'Coordinator only: services whose data has no scheduled backups',
    }),
    data_beside_backup: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'Coordinator only: services whose data and backups are on the same machine',
    }),
    data_reminders: z.array(PROBLEM).optional().register(SCHEMA_DOCS, {
      description: 'Leader only: the backups and copies that data lacks, each with its fix',
    }),
    nodes_without_sandbox: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'Coordinator only: Linux nodes that have no sandbox, except those that `attention` lists for it',
    }),
    nodes_needing_reboot: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'Leader only: the nodes on whose machines an installed update needs a reboot',
    }),
    nodes_needing_docker_update: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'Leader only: the nodes on whose machines apt has an update of Docker',
    }),
    outdated_services: z
      .array(z.string())
      .optional()
      .register(SCHEMA_DOCS, { description: 'Services whose image or runtime has a newer build' }),
    notices: z.array(PROBLEM).optional().register(SCHEMA_DOCS, {
      description:
        'Coordinator only: security advisories for images and Node.js, what pushes have left behind, and the problems of previews. They leave the cluster healthy',
    }),
    stale_installations: z.array(PROBLEM).optional().register(SCHEMA_DOCS, {
      description:
        'Coordinator only: releases, installed commands and systemd units that do not match the rest of their node',
    }),
    recovery_since: z.iso.datetime().optional().register(SCHEMA_DOCS, {
      description: 'When a backup was restored. Present only until the restored state is confirmed',
    }),
    timestamp: z.iso.datetime(),
  })
  .register(SCHEMA_DOCS, { id: 'NodeStatus' })
