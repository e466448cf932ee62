import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { ROWS_MAX } from '../../base/services/bounds.ts'
import { isNodeId } from '../../base/cluster/identity.ts'
import type { LogLine } from './log-line.ts'
import { LOG_LEVELS } from '../../base/logging/log.ts'
import { isServiceName } from '../../base/services/service-name.ts'

/** Default number of lines per response. */
export const LOG_LIMIT_DEFAULT = 100

const TIMESTAMP = z.iso.datetime({ offset: true })

const NODE_ID = z
  .string()
  .refine(isNodeId, 'is not a valid node ID')
  // Call routing gives these words a special meaning (a role or a location), so they cannot be used as node IDs.
  .refine(
    (id) => !['coordinator', 'worker', 'local', 'remote'].includes(id),
    'must be a node ID, not a role or location',
  )
  .optional()

/** Filter for the log lines of one node or all nodes. */
export const LOG_CRITERIA = z.strictObject({
  node_id: describe(
    NODE_ID,
    'Return only the lines of this node. On a coordinator, the default is all nodes. On a worker, the default is the worker itself',
  ),
  level: describe(z.enum(LOG_LEVELS).optional(), 'Minimum level'),
  logger_name: describe(z.string().max(256).optional(), 'Case-insensitive substring of the logger name'),
  service: describe(
    z
      .string()
      .max(8_192)
      .refine((names) => names.split(',').every(isServiceName), 'is not a valid service name')
      .optional(),
    'Exact name of the service that wrote the lines, or several names separated by commas',
  ),
  host: describe(
    z.string().min(1).max(1_024).optional(),
    'A host, as listed by `GET /api/hosts`. Selects the lines about that host, including its request logs',
  ),
  search: describe(
    z.string().max(256).optional(),
    'Search terms. Each term must occur in the message or the fields, ignoring case',
  ),
  trace_id: describe(
    z
      .string()
      .regex(/^[\da-f]{32}$/, 'is not a valid trace ID: expected 32 hex digits')
      .optional(),
    'Trace ID. Matches the lines of one call on all nodes',
  ),
  since: describe(TIMESTAMP.optional(), 'Earliest time, in ISO 8601 format'),
  until: describe(TIMESTAMP.optional(), 'Latest time, in ISO 8601 format'),
})

/** Filter and paging parameters, shared by `GET /api/logs` and the log collector method that this route calls. */
export const LOG_FILTER = LOG_CRITERIA.extend({
  // Query parameters arrive as strings.
  limit: describe(z.coerce.number().int().min(1).max(ROWS_MAX).default(LOG_LIMIT_DEFAULT), 'Maximum number of lines'),
  offset: describe(
    z.coerce.number().int().min(0).max(1_000_000).default(0),
    'Number of lines to skip, starting with the newest',
  ),
  cursor: describe(
    z.coerce.number().int().min(1).max(Number.MAX_SAFE_INTEGER).optional(),
    'The `next_cursor` value from the previous page. The page does not shift when new lines arrive',
  ),
})

/** Selects the node whose log is read. */
export const LOG_OWNER = LOG_CRITERIA.pick({ node_id: true })

export const LOG_LINE = z
  .object({
    timestamp: describe(
      z.iso.datetime(),
      "Time on the node's clock, corrected if that clock was wrong by more than a minute",
    ),
    node_id: z.string(),
    level: z.enum(LOG_LEVELS),
    logger_name: z.string(),
    message: z.string(),
    fields: z.record(z.string(), z.unknown()),
    trace_id: describe(z.string().optional(), 'Trace ID of the call during which the line was written'),
    seq: describe(z.int().optional(), 'Sequence number assigned by the node; always increases'),
    cursor: describe(z.int().optional(), "Position in the coordinator's log"),
    received_at: describe(z.iso.datetime().optional(), 'When the coordinator received the line'),
    clock_offset_ms: describe(z.int().optional(), "Correction added to the node's clock; absent if none was needed"),
  })
  .register(SCHEMA_DOCS, { id: 'LogLine' })

/** Wire format of a log line. */
export type LogLineWire = z.infer<typeof LOG_LINE>

/** A page of log lines. */
export const LOG_PAGE = z.object({
  logs: describe(z.array(LOG_LINE), 'Newest first; fewer than `limit` if the response would exceed 4 MiB'),
  total: describe(z.int(), 'Number of matching lines from `cursor` onwards, capped at 10,000'),
  limit: z.int(),
  offset: z.int(),
  next_cursor: describe(z.int().nullable().optional(), '`cursor` for the next page; null on the last page'),
  latest_cursor: describe(
    z.int().optional(),
    'Cursor of the line that was newest when the query ran. To follow the log, pass this cursor as `Last-Event-ID`',
  ),
})

/** Values that log lines can be filtered by. */
export const LOG_SOURCES = z.object({
  nodes: describe(z.array(z.string()), 'Nodes for which log lines are stored'),
  loggers: z.array(z.string()),
  log_levels: z.array(z.enum(LOG_LEVELS)),
})

/** Response to a request that deletes log lines. */
export const LOGS_CLEARED = z.object({
  success: z.literal(true),
  cleared: describe(z.int(), 'Number of lines deleted'),
  node: describe(z.string(), 'Node whose lines were deleted, or `all`'),
})

/** Converts a stored line to its wire format. */
export function logLineWire(line: LogLine): LogLineWire {
  const { timeMs, receivedMs, nodeId, level, logger, message, fieldsJson, traceId, seq, cursor, clockOffsetMs } = line
  return {
    timestamp: new Date(timeMs).toISOString(),
    node_id: nodeId,
    level,
    logger_name: logger,
    message,
    fields: JSON.parse(fieldsJson) as Record<string, unknown>,
    ...(traceId !== '' && { trace_id: traceId }),
    seq,
    cursor,
    received_at: new Date(receivedMs).toISOString(),
    ...(clockOffsetMs !== 0 && { clock_offset_ms: clockOffsetMs }),
  }
}

/** Serialises a line as JSON, embedding the stored fields without parsing them. */
export function logLineText(line: LogLine): string {
  const { timeMs, receivedMs, nodeId, level, logger, message, fieldsJson, traceId, seq, cursor, clockOffsetMs } = line
  // The JSON is built by hand because, at 10,000 lines per second, JSON.stringify would account for half of the CPU time.
  const head = `{"timestamp":"${isoOf(timeMs, LATEST.time)}","node_id":"${nodeId}","level":"${level}"`
  const words = `"logger_name":${JSON.stringify(logger)},"message":${JSON.stringify(message)},"fields":${fieldsJson}`
  const trace = traceId === '' ? '' : `,"trace_id":"${traceId}"`
  const offset = clockOffsetMs === 0 ? '' : `,"clock_offset_ms":${clockOffsetMs}`
  const place = `"seq":${seq},"cursor":${cursor},"received_at":"${isoOf(receivedMs, LATEST.received)}"`
  return `${head},${words}${trace},${place}${offset}}`
}

/** Caches the last formatted timestamps, because consecutive lines often share the same millisecond. */
const LATEST = { time: { ms: 0, text: '' }, received: { ms: 0, text: '' } }

function isoOf(ms: number, latest: { ms: number; text: string }): string {
  if (ms !== latest.ms || latest.text === '') {
    latest.ms = ms
    latest.text = new Date(ms).toISOString()
  }
  return latest.text
}

/** Converts a request's filters into those of the log store. */
export function logFilterOf(choice: z.output<typeof LOG_CRITERIA>) {
  const { node_id: nodeId, level, logger_name: logger, service, host, search, trace_id: traceId, since, until } = choice
  return {
    nodeId,
    level,
    logger,
    service,
    host,
    search,
    traceId,
    sinceMs: timestampMs(since),
    untilMs: timestampMs(until),
  }
}

function timestampMs(iso: string | undefined): number | undefined {
  return iso === undefined ? undefined : Date.parse(iso)
}
