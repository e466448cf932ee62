import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { LOG_CRITERIA, LOG_LINE } from './log-schemas.ts'
import { KEEP_REASONS, TRACES_LISTED_MAX } from './trace-filters.ts'

export const TRACE_ID = z.string().regex(/^[\da-f]{32}$/, 'Expected a trace ID of 32 lowercase hex digits')

export const TRACE_PARAMS = z.strictObject({ id: TRACE_ID })

export const FLOWS_QUERY = LOG_CRITERIA.pick({ service: true })

export const TRACES_QUERY = FLOWS_QUERY.extend({
  reason: describe(z.enum(KEEP_REASONS).optional(), 'Only the traces that were kept for this reason'),
  group: describe(
    z.enum(['true', 'false']).optional(),
    `Lists equal traces once, with their count among the newest ${TRACES_LISTED_MAX}`,
  ),
  limit: z.coerce.number().int().min(1).max(TRACES_LISTED_MAX).default(50),
})
export type TracesQuery = z.output<typeof TRACES_QUERY>

const KEPT_TRACE = z
  .object({
    trace_id: z.string(),
    timestamp: z.iso.datetime(),
    reason: z.enum(KEEP_REASONS),
    name: describe(z.string(), 'The outermost step that failed or was slow'),
    service: z.string(),
    host: z.string().optional(),
    duration_ms: z.number(),
    message: describe(z.string().optional(), 'The error of the innermost step that failed'),
    count: describe(
      z.int().optional(),
      'With `group`: how many have this step and error. The other fields are those of the newest',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'KeptTrace' })
export type KeptTrace = z.infer<typeof KEPT_TRACE>

export const KEPT_TRACES = z.object({
  traces: describe(z.array(KEPT_TRACE), 'Newest first'),
  has_more: describe(z.boolean(), 'Whether older traces were left out'),
})
export type KeptTraceList = z.infer<typeof KEPT_TRACES>

const STEP_ERROR = z.object({
  code: z.string().optional(),
  message: z.string(),
  location: describe(z.string().optional(), 'File and line that threw, such as `main.ts:12`'),
  stack: z.array(z.string()).optional(),
  is_guess: describe(
    z.boolean().optional(),
    'Set if the program logged this error during the request, but without a trace ID',
  ),
})
export type StepError = z.infer<typeof STEP_ERROR>

const TRACE_STEP = z
  .object({
    span_id: z.string(),
    depth: describe(z.int(), 'The parent is the nearest earlier step with a lower depth'),
    kind: z.enum(['request', 'call', 'event', 'task']),
    name: describe(z.string(), 'A route such as `GET /orders/:id`, a method, or a topic'),
    service: z.string(),
    node_id: describe(z.string(), 'Where the step ran or, if it reached no instance, the node that tried'),
    host: z.string().optional(),
    status: describe(z.int().optional(), 'HTTP status of a request'),
    offset_ms: describe(z.number(), 'Time from the start of the trace'),
    duration_ms: describe(z.number(), 'For a request, the time to the first byte'),
    error: STEP_ERROR.optional(),
    logs: describe(z.array(LOG_LINE), 'Oldest first'),
  })
  .register(SCHEMA_DOCS, { id: 'TraceStep' })
export type TraceStep = z.infer<typeof TRACE_STEP>

export const TRACE = z
  .object({
    trace_id: z.string(),
    timestamp: z.iso.datetime(),
    duration_ms: z.number(),
    is_kept: describe(z.boolean(), "If not, its calls come from the nodes' memory and will be gone within minutes"),
    steps: describe(z.array(TRACE_STEP), 'Depth first, and then by start'),
    cause: describe(z.int().optional(), 'Index of the step in which the failure began'),
    logs: describe(z.array(LOG_LINE), 'The lines of the trace that belong to no step'),
    notes: describe(z.array(z.string()), 'What is missing, and why'),
  })
  .register(SCHEMA_DOCS, { id: 'Trace' })
export type Trace = z.infer<typeof TRACE>

export const FLOW_KINDS = ['call', 'event'] as const

const FLOW = z
  .object({
    from: describe(z.string().optional(), 'Absent for the calls of users'),
    to: z.string(),
    kind: describe(z.enum(FLOW_KINDS), 'Calls include the tasks that a service queues'),
    per_s: z.number(),
    error_ratio: z.number(),
    p50_ms: z.number(),
    p99_ms: z.number(),
  })
  .register(SCHEMA_DOCS, { id: 'Flow' })
export type Flow = z.infer<typeof FLOW>

export const FLOWS = z.object({
  flows: z.array(FLOW),
  notes: describe(z.array(z.string()), 'What is missing, and why'),
})
export type Flows = z.infer<typeof FLOWS>
