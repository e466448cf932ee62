import { z } from 'zod'
import { OPERATION } from '../../deploy/contract/operation-schemas.ts'
import { SERVICE_KINDS } from '../../base/services/service-name.ts'
import { USER_ROLES } from '../../base/cluster/identity.ts'
import { CLUSTER_SERVICE } from '../../telemetry/contract/cluster-service.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const SERVICE_INFO = z.object({
  name: z.string(),
  version: z.string(),
  description: z.string(),
  exposed_methods: z.array(z.string()),
  metadata: z.object({
    builtin: z.boolean(),
    started_at: z.iso.datetime().nullable(),
    failure: z
      .string()
      .nullable()
      .register(SCHEMA_DOCS, { description: 'Why the service is not running, or why it reports that it is failing' }),
  }),
})

/** State of one instance of a service. */
const SERVICE_INSTANCE = z
  .object({
    id: z
      .string()
      .register(SCHEMA_DOCS, { description: 'Unique among all instances that this node has run since it started' }),
    state: z.enum(['starting', 'running', 'stopping', 'backoff', 'failed', 'stopped']),
    health: z.enum(['healthy', 'failing']),
    version: z.string(),
    generation: z
      .int()
      .optional()
      .register(SCHEMA_DOCS, { description: 'Generation of the deployment that the instance belongs to' }),
    pid: z.int().optional(),
    restarts: z
      .int()
      .register(SCHEMA_DOCS, { description: 'Number of restarts after the instance exited unexpectedly' }),
    reason: z.string().optional().register(SCHEMA_DOCS, {
      description: 'Why the instance is failing, waiting to restart or no longer being restarted',
    }),
    started_at: z.iso.datetime().optional(),
    memory_bytes: z.number().optional(),
    cpu_percent: z.number().optional().register(SCHEMA_DOCS, { description: 'Percentage of one CPU core' }),
    ports: z.record(z.string(), z.int()).optional().register(SCHEMA_DOCS, {
      description: 'Ports that an `exec` program listens on, keyed by the names under `ports` in its manifest',
    }),
  })
  .register(SCHEMA_DOCS, { id: 'ServiceInstance' })

const RUNTIME = z.object({
  kind: z.enum(SERVICE_KINDS),
  origin: z.enum(['builtin', 'folder', 'deployed']),
  is_stopped: z
    .boolean()
    .register(SCHEMA_DOCS, { description: 'Whether a user stopped the service, in which case it stays stopped' }),
  wanted: z.int(),
  instances: z.array(SERVICE_INSTANCE),
})

export const SERVICE = z
  .object({
    status: z.enum(['initializing', 'running', 'stopping', 'stopped', 'error']),
    health: z.enum(['healthy', 'failing']).nullable(),
    info: SERVICE_INFO,
    methods: z
      .array(z.string())
      .register(SCHEMA_DOCS, { description: 'Method names in the form used for calls: `service/method`' }),
    runtime: RUNTIME.optional().register(SCHEMA_DOCS, { description: 'Runtime state on this node' }),
  })
  .register(SCHEMA_DOCS, { id: 'Service' })

/** Services by name. */
export const SERVICES = z.record(z.string(), SERVICE)

export const CLUSTER_SERVICES = z.object({ services: z.array(CLUSTER_SERVICE) })

export const METHOD_DETAILS = z.object({
  name: z.string(),
  description: z.string(),
  params: z.record(z.string(), z.unknown()).nullable().register(SCHEMA_DOCS, { description: 'JSON Schema' }),
  result: z.record(z.string(), z.unknown()).nullable().register(SCHEMA_DOCS, { description: 'JSON Schema' }),
  stream: z.boolean().optional().register(SCHEMA_DOCS, { description: 'Whether the method returns a stream of items' }),
  item: z
    .record(z.string(), z.unknown())
    .nullable()
    .optional()
    .register(SCHEMA_DOCS, { description: 'JSON Schema of each item in the stream' }),
  required_role: z.enum(USER_ROLES),
  timeout_ms: z.number(),
  cache_ttl_ms: z.number(),
})

export const SERVICE_DETAILS = SERVICE.extend({
  method_details: z.array(METHOD_DETAILS),
  private_method_details: z
    .array(METHOD_DETAILS)
    .optional()
    .register(SCHEMA_DOCS, { description: 'Methods that only services may call' }),
}).register(SCHEMA_DOCS, { id: 'ServiceDetails' })

export const CONTROL_ACTIONS = ['start', 'stop', 'restart'] as const

export const CONTROLLED_SERVICE = z.object({
  success: z.literal(true),
  worker_id: z.string(),
  service_name: z.string(),
  action: z.enum(CONTROL_ACTIONS),
})

export const DRAINED_NODE = z.object({ node_id: z.string(), is_draining: z.boolean(), operation: OPERATION.optional() })
export const DRAINING_NODE = DRAINED_NODE.required()
