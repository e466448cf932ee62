import { isDurationHistogram } from '../../base/duration-histogram.ts'
import { TASK_HOLDINGS } from '../../tasks/contract/task-holdings.ts'
import { HOSTS_MAX } from '../../gateway/contract/gateway-admin.ts'
import { SLOW_ROUTE, SLOW_ROUTES_MAX } from '../../gateway/contract/slow-routes.ts'
import { FAILURE_CAUSES } from '../../base/services/failure-cause.ts'
import { PROBLEM_CAUSE, PROBLEM_PARTS } from './problem.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { z } from 'zod'
import { OPEN_PORTS_MAX } from '../../base/services/open-ports.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { MEASURED_METHODS_MAX } from '../../base/cluster/limits.ts'
import { isNodeId } from '../../base/cluster/identity.ts'
import { INSTALLATION_PARTS } from '../../base/system/stale-part.ts'
import { MACHINE_METRICS } from './machine-metrics.ts'

const BYTES = z.number().min(0)
const NAME = z.string().min(1).max(63)

/** A point in a service's graph, across all nodes. Values are averages over the interval, except `p99_ms`, which is the maximum. */
export const SERVICE_POINT = z
  .object({
    timestamp: z.iso.datetime(),
    calls_per_s: describe(z.number(), 'Completed calls, including failures'),
    errors_per_s: z.number(),
    p50_ms: describe(z.number().nullable(), 'Null if there were no calls'),
    p99_ms: z.number().nullable(),
  })
  .register(SCHEMA_DOCS, { id: 'ServicePoint' })
export type ServicePoint = z.infer<typeof SERVICE_POINT>

/**
 * A point in a service's resource usage graph, across all nodes. Values are averages over the interval, except `restarts`, which is the latest
 * value.
 */
export const SERVICE_USAGE_POINT = z
  .object({
    timestamp: z.iso.datetime(),
    cpu_percent: describe(z.number().nullable(), 'Percentage of one core; null if no process was running'),
    memory_bytes: z.number().nullable(),
    restarts: describe(z.number(), 'Cumulative count; resets to 0 with each new version'),
  })
  .register(SCHEMA_DOCS, { id: 'ServiceUsagePoint' })
export type ServiceUsagePoint = z.infer<typeof SERVICE_USAGE_POINT>

const CALL_STATS = {
  calls_per_s: describe(z.number(), 'Completed calls, including failures'),
  error_ratio: describe(z.number(), '0 to 1'),
  p50_ms: describe(z.number().nullable(), 'Null if there were no calls'),
  p99_ms: z.number().nullable(),
}

/** A service's state on one node. */
export const NODE_SERVICE = z
  .object({
    status: z.string(),
    installed: z.boolean(),
    description: z.string(),
    version: z.string(),
    wanted: z.int(),
    running: z.int(),
    healthy: z.int(),
    restarts: z.int(),
    reason: describe(z.string().optional(), 'Why the service is failing'),
    cause: z.enum(FAILURE_CAUSES).optional(),
    memory_bytes: describe(
      z.number().optional(),
      "Memory used by the service's processes; absent if it has no processes of its own",
    ),
    cpu_percent: describe(z.number().optional(), 'Percentage of one core'),
    next_start: describe(z.iso.datetime().optional(), 'When an exited instance will be restarted'),
    ...CALL_STATS,
  })
  .register(SCHEMA_DOCS, { id: 'NodeService' })
export type NodeService = z.infer<typeof NODE_SERVICE>

/** Statistics about the dashboard itself. */
export const DASHBOARD_STATS = z.object({
  uptime_seconds: z.number(),
  uptime_start: z.iso.datetime(),
  active_workers: describe(z.int(), 'Workers that reported within the last 15 seconds'),
  total_updates: describe(z.int(), 'Number of reports received since the node started'),
  total_services: z.int(),
  active_services: z.int(),
  last_cleanup: describe(z.iso.datetime().nullable(), 'When the history of a departed node was last deleted'),
  next_full_disk: describe(
    z.object({ node_id: z.string(), full_at: z.iso.datetime() }).optional(),
    'The disk that is expected to fill up first, based on the last two weeks. Absent if no disk will fill up within six months',
  ),
})

export type DashboardStats = z.infer<typeof DASHBOARD_STATS>

const NODE_SERVICES = z.record(z.string(), NODE_SERVICE)

/** The latest reported state of all machines and their services. */
export const DASHBOARD_METRICS = z
  .object({
    timestamp: z.iso.datetime(),
    coordinator: z.object({
      node_id: z.string(),
      timestamp: z.iso.datetime(),
      metrics: MACHINE_METRICS.nullable(),
      services: NODE_SERVICES,
      cluster_state: z.object({
        total_workers: z.int(),
        connected_workers: z.int(),
        total_nodes: z.int(),
        nodes: z.array(z.string()),
      }),
    }),
    workers: describe(
      z.record(
        z.string(),
        z.object({ metrics: MACHINE_METRICS, services: NODE_SERVICES, timestamp: z.iso.datetime() }),
      ),
      'Keyed by node ID; includes other coordinators',
    ),
    stats: DASHBOARD_STATS,
  })
  .register(SCHEMA_DOCS, { id: 'DashboardMetrics' })
export type DashboardMetrics = z.infer<typeof DASHBOARD_METRICS>

/** A host's request statistics across all gateways. */
export const HOST_STATS = z.object({
  host: z.string(),
  service: z.string().optional(),
  state: describe(
    z.enum(['well', 'degraded', 'down', 'paused']),
    'Whether clients get a response; `paused` means that the maintenance page is enabled',
  ),
  trouble: describe(
    z
      .object({
        what: z.enum(['gateway', 'instance', 'requests', 'certificate', 'crash']),
        cause: PROBLEM_CAUSE.optional(),
        text: z.string(),
        remedy: z.string(),
        parts: PROBLEM_PARTS.optional(),
      })
      .optional(),
    'The problem that affects the host',
  ),
  requests_per_s: describe(z.number(), 'Completed requests, including failures'),
  error_ratio: describe(
    z.number(),
    'Fraction of requests that failed, from 0 to 1. A request fails if no instance is available, the response is invalid, or the status is 500 or above',
  ),
  p50_ms: describe(z.number().nullable(), 'Time to first byte of the response; null if there were no requests'),
  p99_ms: z.number().nullable(),
})
export type HostStats = z.infer<typeof HOST_STATS>

/** Calls from one node to another node's services. */
const CALL_EDGE = z.object({ from: z.string(), to: z.string(), calls_per_s: z.number() })
export type CallEdge = z.infer<typeof CALL_EDGE>

/** Returns a schema for a display string. A string that is too long is truncated instead of rejected. */
function text(charactersMax: number) {
  return z.string().transform((provided) => cutText(provided, charactersMax))
}

/** Returns a schema for a map keyed by name. The schema drops invalid entries and entries beyond the limit instead of rejecting the whole map. */
function validEntries<T extends z.ZodType>(value: T, isName: (name: string) => boolean, entriesMax: number) {
  return z.record(z.string(), z.union([value, z.unknown().transform(() => undefined)])).transform((entries) => {
    const valid = Object.entries(entries).filter(([name, entry]) => entry !== undefined && isName(name))
    return Object.fromEntries(valid.slice(0, entriesMax)) as Record<string, z.output<T>>
  })
}

/** Statistics about the calls or requests that were completed during the reporting interval. */
const CALLS_REPORT = {
  calls: describe(z.int().min(0), 'Calls completed during the reporting interval'),
  errors: z.int().min(0),
  durations: describe(
    z.array(z.tuple([z.number().min(0).nullable(), z.int().min(0)])).max(64),
    'Histogram of durations. Each pair holds the upper bound of a bucket in milliseconds (null if unbounded) and the count for that bucket alone. Only a coordinator of 3.20 reads it',
  ),
  fine_durations: describe(
    z.array(z.number()).refine(isDurationHistogram).optional().catch(undefined),
    'The same durations as a flat list of pairs of a bucket and its count. Bucket N is centred on 0.01 × 2^(N/16) ms',
  ),
}

/** A node's report on one service. */
const SERVICE_REPORT = z.object({
  status: text(32),
  version: text(128),
  wanted: z.int().min(0),
  running: z.int().min(0),
  healthy: z.int().min(0),
  starting: describe(
    z.int().min(0).optional().catch(undefined),
    'Number of instances that are still starting and have not exited. Each instance has its own start timeout',
  ),
  restarts: z.int().min(0),
  reason: text(500).optional(),
  cause: z.enum(FAILURE_CAUSES).optional().catch(undefined),
  memory_bytes: BYTES.optional().catch(undefined),
  cpu_percent: z.number().min(0).optional().catch(undefined),
  cpu_limit_percent: describe(
    z.number().min(0).optional().catch(undefined),
    'The CPU limit of each instance, as a percentage of one core',
  ),
  next_start_in_ms: describe(
    z.number().min(0).optional().catch(undefined),
    'Time until an exited instance is restarted',
  ),
  ...CALLS_REPORT,
  methods: describe(
    z
      .array(z.object({ name: text(128), calls: z.int().min(1), errors: z.int().min(0) }))
      .max(MEASURED_METHODS_MAX)
      .optional()
      .catch(undefined),
    'The same calls and errors by method, for the methods that were called',
  ),
})
export type ServiceReport = z.infer<typeof SERVICE_REPORT>

const HOST_REPORT = z.object(CALLS_REPORT)
export type HostReport = z.infer<typeof HOST_REPORT>

/** A node's report on its gateway. */
const GATEWAY_REPORT = z.object({
  connections: describe(z.int().min(0), 'Open client connections'),
  problem: describe(text(500).optional(), 'Why the gateway is not accepting requests'),
  crashes: describe(text(500).optional(), 'How often the gateway process has crashed recently, and why'),
  hosts: describe(validEntries(HOST_REPORT, isHost, HOSTS_MAX), 'Requests completed during the reporting interval'),
  slow_routes: describe(
    validEntries(z.array(SLOW_ROUTE).max(SLOW_ROUTES_MAX), isHost, HOSTS_MAX).optional(),
    'The routes that are much slower than in their past, keyed by host',
  ),
})
export type GatewayReport = z.infer<typeof GATEWAY_REPORT>

/** Hosts are fully validated when they are added, so this only checks that the string is safe. */
function isHost(text: string): boolean {
  return text.length <= 1_024 && /^[^\s\p{C}]+$/u.test(text)
}

/** Statistics about the tasks that a node has stored for one destination service. */
const QUEUE_REPORT = z.object({
  service: text(128),
  database: describe(text(128).optional(), 'The database that holds them, unless they are on the disk of the node'),
  waiting: z.int().min(0),
  dead_lettered: z.int().min(0),
  backlog: describe(z.int().min(0), 'Number of waiting tasks that are due to run or have already failed at least once'),
  overdue_ms: describe(z.number().min(0), 'How long the most overdue task has been waiting to run'),
})
export type QueueReport = z.infer<typeof QUEUE_REPORT>

/**
 * The report that a node sends to each coordinator every few seconds. Unknown keys are ignored, so that the node and the coordinator can run
 * different releases.
 */
export const NODE_REPORT = z.object({
  worker_id: describe(NAME, 'ID of the calling node. A node may report only its own metrics'),
  sent_at: describe(z.number(), "The node's clock, in Unix milliseconds"),
  seconds: describe(z.number().positive().max(86_400), 'Length of the reporting interval'),
  metrics: MACHINE_METRICS,
  services: describe(validEntries(SERVICE_REPORT, isServiceName, 512), 'Keyed by service name'),
  called_by: describe(
    validEntries(z.int().min(0), isNodeId, 4_096),
    "Calls to this node's services during the interval, keyed by calling node",
  ),
  certificate: z.object({ not_before: z.number(), not_after: z.number() }).optional().describe('Unix milliseconds'),
  gateway: describe(GATEWAY_REPORT.optional(), 'Absent if the node is not a gateway'),
  tasks: describe(
    z.array(QUEUE_REPORT).max(512).optional().catch(undefined),
    'Absent until the node has counted its tasks',
  ),
  task_holdings: describe(TASK_HOLDINGS.optional().catch(undefined), 'Sent with `tasks`'),
  no_sandbox: describe(
    z
      .object({ is_installed: z.boolean(), reason: text(500), remedy: text(500), programs: z.int().min(0) })
      .optional()
      .catch(undefined),
    'Present if a Linux node has no sandbox. `programs` counts the services of kind `exec` that run there',
  ),
  open_ports: describe(
    z
      .array(z.object({ service: text(200), port: z.int(), is_fixed: z.boolean(), is_guarded: z.boolean() }))
      .max(OPEN_PORTS_MAX)
      .optional()
      .catch(undefined),
    'Present if other machines can reach programs without passing the gateway. `is_guarded` says that this bypasses access rules',
  ),
  needs_reboot: describe(z.literal(true).optional(), 'Set if an installed update needs a reboot of the machine'),
  docker_update: describe(
    z
      .object({
        packages: z.array(z.object({ name: text(100), installed: text(100), available: text(100) })).max(16),
        failure: text(500).optional(),
      })
      .optional()
      .catch(undefined),
    "Present if apt has a newer version of one of Docker's packages, or could not be asked",
  ),
  stale_parts: describe(
    z
      .array(z.object({ part: z.enum(INSTALLATION_PARTS), detail: text(500), remedy: text(500) }))
      .max(8)
      .optional()
      .catch(undefined),
    "Present if the node's release, its installed command and its systemd unit do not match",
  ),
})
export type MetricsReport = z.infer<typeof NODE_REPORT>
