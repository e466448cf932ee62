import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const INSTANCE = z
  .object({
    node_id: z.string(),
    id: describe(z.string().optional(), 'Set for an instance of a deployed service, unless it is lost'),
    version: describe(z.string(), 'Empty if the service has not loaded on that node'),
    generation: z.int().optional(),
    is_standby: describe(z.literal(true).optional(), 'Set for the standby of a database. The counts leave it out'),
    state: describe(
      z.enum(['starting', 'healthy', 'failing', 'restarting', 'failed', 'stopping', 'stopped', 'lost']),
      '`failing`: it runs, but is not healthy. `failed`: it has exited and is not restarted. `lost`: its node is dead',
    ),
    restarts: describe(z.int(), 'Number of restarts after the instance exited unexpectedly'),
    reason: describe(z.string().optional(), 'Why it is not healthy'),
    next_start: describe(z.iso.datetime().optional(), 'When it will be restarted'),
    ports: z.record(z.string(), z.int()).optional(),
    actions: describe(
      z.array(z.enum(['start', 'restart', 'stop'])),
      'What `POST /api/dashboard/control-service` can do for the service on this node',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'ClusterInstance' })
export type ClusterInstance = z.infer<typeof INSTANCE>

/** A service's state in the whole cluster. The dashboard, `p2p services` and `p2p why` all present this type. */
export const CLUSTER_SERVICE = z
  .object({
    name: z.string(),
    origin: describe(z.enum(['builtin', 'folder', 'deployed']), "`folder`: it is in its nodes' services directory"),
    description: z.string(),
    status: describe(
      z.enum([
        'lost',
        'failing',
        'failed',
        'degraded',
        'starting',
        'updating',
        'partly stopped',
        'healthy',
        'job',
        'stopped',
      ]),
      'The state of its instances. A healthy service can still have `problems`',
    ),
    summary: describe(z.string(), 'The state in a few words, such as `2 of 3, 1 lost`'),
    summary_at: describe(
      z.iso.datetime().optional(),
      'The time that completes `summary`, such as that of the next run',
    ),
    tone: describe(z.enum(['ok', 'warn', 'bad', 'busy', 'off']), 'How to mark the summary'),
    needs_attention: z.boolean(),
    reason: describe(z.string().optional(), 'Why it is not well'),
    problems: describe(z.array(z.string()), 'What is wrong with it, in one line each'),
    wanted: describe(z.int(), 'Number of expected instances. It is 0 while the whole service is stopped'),
    running: z.int(),
    healthy: z.int(),
    restarts: z.int(),
    versions: describe(z.array(z.string()), 'Has more than one entry during a rollout'),
    nodes: z.array(z.string()),
    instances: z.array(INSTANCE),
    finishing: describe(
      z.array(z.object({ node_id: z.string(), id: z.string(), tasks: z.int(), calls: z.int() })).optional(),
      'Replaced instances that are still finishing their work',
    ),
    calls_per_s: z.number(),
    error_ratio: z.number(),
    p50_ms: z.number().nullable(),
    p99_ms: z.number().nullable(),
  })
  .register(SCHEMA_DOCS, { id: 'ClusterService' })
export type ClusterService = z.infer<typeof CLUSTER_SERVICE>

export type CallStats = Pick<ClusterService, 'calls_per_s' | 'error_ratio' | 'p50_ms' | 'p99_ms'>
export type ClusterServiceState = Omit<ClusterService, keyof CallStats>
