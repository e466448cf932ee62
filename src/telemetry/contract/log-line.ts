import type { NodeId } from '../../base/cluster/identity.ts'
import type { LogEntry, LogLevel } from '../../base/logging/log.ts'
import { serviceLogOf } from '../../base/logging/log-search.ts'
import { NODE_NOTE } from '../../base/services/node-note.ts'

/** A log line from any node, as stored by a coordinator. All strings are length-limited and safe to display. */
export interface LogLine {
  /** Position in the coordinator's log. Increases with each stored line. */
  cursor: number
  /** The node that wrote the line, as identified by its certificate. */
  nodeId: NodeId
  /** Sequence number assigned by the node. A node's lines are stored in this order. */
  seq: number
  /** When the line was written, in Unix milliseconds. This is the time on the node's clock, corrected by `clockOffsetMs`. */
  timeMs: number
  /** When the coordinator received the line, in Unix milliseconds on the coordinator's clock. */
  receivedMs: number
  /** Correction, in milliseconds, that was added to the node's timestamp. It is 0 unless the node's clock was wrong by more than a minute. */
  clockOffsetMs: number
  level: LogLevel
  logger: string
  message: string
  /** The line's fields, serialised as a JSON object. */
  fieldsJson: string
  /** 32 hex digits; empty if the line was not written during a call. */
  traceId: string
}

export function serviceOfLogger(logger: string): string | undefined {
  return serviceLogOf(logger, () => undefined)
}

/**
 * Traces are stored as lines of a service, whose logger names end in `.$span` or `.$trace`. A `span` is one step, and a `trace` line says why a
 * trace was kept. Readers see them only if they ask for them.
 */
export type TraceLineKind = 'span' | 'trace'

export function traceLogger(service: string, kind: TraceLineKind): string {
  return `Service.${service}.$${kind}`
}

/** @returns undefined for an ordinary line */
export function traceLineKindOf(logger: string): TraceLineKind | undefined {
  if (logger.endsWith('.$span')) return 'span'
  return logger.endsWith('.$trace') ? 'trace' : undefined
}

/** These fields place a line in its trace. They mean nothing to a reader of the log. */
export const SPAN_FIELDS: ReadonlySet<string> = new Set(['spanId', 'span_id', 'start_ms', 'trace_of_client'])

const NODE_NOTE_JSON = JSON.stringify(NODE_NOTE).slice(1, -1)

/** Whether a service has written the line itself. Its log also holds its node's warnings about it. */
export function isAppLine({ logger, fieldsJson }: Pick<LogLine, 'logger' | 'fieldsJson'>): boolean {
  return logger.startsWith('Service.') && !fieldsJson.includes(NODE_NOTE_JSON)
}

/** Returns the service in whose log a line belongs, or whose request a gateway has logged in it. */
export function serviceOfLine({ logger, fieldsJson }: Pick<LogLine, 'logger' | 'fieldsJson'>): string | undefined {
  const fields = (): { service?: string } => JSON.parse(fieldsJson)
  return logger === 'Requests' ? fields().service : serviceLogOf(logger, fields)
}

/** Returns the service whose share of the log a line uses. A node's lines use its own share, so that no flood can push out a service's exit. */
export function serviceOfEntry({ logger, fields: { service } }: LogEntry): string | undefined {
  return logger === 'Requests' && typeof service === 'string' ? service : serviceOfLogger(logger)
}

/** Selects log lines. Omitted fields match everything. */
export interface LogFilter {
  /** Selects these lines instead of the ordinary ones. */
  kind?: TraceLineKind | undefined
  nodeId?: NodeId | undefined
  /** Minimum level. */
  level?: LogLevel | undefined
  /** Case-insensitive substring of the logger name. */
  logger?: string | undefined
  /** Exact name of a service, or several separated by commas. It selects their own lines, and those about their instances. */
  service?: string | undefined
  /** Only the lines of these services, as {@link serviceOfLine} assigns them. */
  within?: readonly string[] | undefined
  /** Like `sinceMs`, for single services. */
  startsMs?: Readonly<Record<string, number>> | undefined
  /** Value of the line's `host` field, which is set on request logs and other lines about a host. */
  host?: string | undefined
  /** Search terms. Each term must occur in the message or the fields, ignoring case. */
  search?: string | undefined
  /** Trace ID (32 hex digits). Matches the lines of one call on all nodes. */
  traceId?: string | undefined
  /** Inclusive bounds, in Unix milliseconds. */
  sinceMs?: number | undefined
  untilMs?: number | undefined
}

/** Selects a page of the matching lines, newest first. */
export interface LogPageRequest {
  limit: number
  /** Number of matching lines to skip, starting with the newest. */
  offset?: number | undefined
  /** Selects only lines whose cursor is lower than this value. Unlike with `offset`, the page does not shift when new lines are added. */
  before?: number | undefined
  /** Reverses the order, so that later lines cannot displace the first ones. */
  isOldestFirst?: boolean | undefined
}

export interface LogPage {
  /** Newest first. */
  lines: LogLine[]
  /** How many lines match, counted up to {@link LOG_TOTAL_MAX}. */
  total: number
  /** Cursor of the line that was newest when the query ran. To follow the log, pass this cursor to `subscribe` as `after`. */
  latest: number
}

/** Matching lines are counted only up to this number, because larger totals are slow to compute and rarely useful. */
export const LOG_TOTAL_MAX = 10_000

export interface LogSources {
  nodes: NodeId[]
  loggers: string[]
}

/**
 * Reads a coordinator's log. Queries run in a worker thread, so they do not block the event loop. All methods throw StorageError on disk
 * failure.
 */
export interface LogReader {
  query(filter: LogFilter, page: LogPageRequest, signal?: AbortSignal): Promise<LogPage>
  sources(nodeId?: NodeId): Promise<LogSources>
  /**
   * Yields batches of matching lines as they are stored, in order and exactly once, until the signal aborts. Nothing is buffered per reader: a
   * slow reader catches up from disk at its own pace.
   * @param after start after the line with this cursor; defaults to the next new line
   */
  subscribe(filter: LogFilter, options: { after?: number; signal: AbortSignal }): AsyncIterable<readonly LogLine[]>
}
