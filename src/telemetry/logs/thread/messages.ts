import type { NodeId } from '../../../base/cluster/identity.ts'
import { LOG_LEVELS } from '../../../base/logging/log.ts'
import type { LogLine } from '../../contract/log-line.ts'

/*
 * Messages between the log store and its two threads. Each request has one response. Lines are sent as rows, because arrays are much cheaper
 * than objects to copy between threads.
 */

/** A log line as a tuple. `rank` is the index of its level in `LOG_LEVELS`. */
export type LineRow = [
  cursor: number,
  nodeId: NodeId,
  seq: number,
  timeMs: number,
  receivedMs: number,
  clockOffsetMs: number,
  rank: number,
  logger: string,
  message: string,
  fieldsJson: string,
  traceId: string,
]

/** A batch of one node's lines. The lines and the last sequence number of their epoch are stored atomically. */
export interface CommitJob {
  nodeId: NodeId
  epoch: string
  /** Sequence number of the last line. */
  last: number
  rows: LineRow[]
}

/** Contents of the file when it was opened. */
export interface StoreState {
  latest: number
  nodes: { nodeId: NodeId; lines: number }[]
  /** The most recent epochs (process IDs) of each node, newest last. */
  epochs: { nodeId: NodeId; epoch: string; last: number }[]
}

export interface LineCounts {
  /** For each node, the number of lines that were deleted because they were too old or to free space. */
  removed: [NodeId, number][]
}

/** A service's lines up to the cursor `last` were deleted to free space. */
export interface Eviction {
  service: string
  last: number
}

export interface CommitResult extends LineCounts {
  evictions: Eviction[]
}

/**
 * The requests to a database and their answers, derived from its class. `open` calls the constructor, and is answered by the method
 * `contents` if there is one. Any other request calls the method of its name.
 */
export type CallsOf<Table extends new (request: never) => object> = {
  open: {
    request: ConstructorParameters<Table>[0]
    answer: InstanceType<Table> extends { contents(): infer Contents } ? Contents : undefined
  }
} & { [Type in keyof InstanceType<Table>]: CallOf<InstanceType<Table>[Type]> }

type CallOf<Method> = Method extends (request: infer Request) => infer Answer
  ? { request: Request; answer: Answer }
  : never

export type ThreadFailure = { kind: 'full' | 'damaged' | 'failed'; message: string }

/** Which database a thread opens: log lines (`writer` or `reader`), timeline events, metrics or tasks. */
export type ThreadDatabaseKind = 'writer' | 'reader' | 'events' | 'metrics' | 'tasks'

export interface ThreadRequest {
  id: number
  /** ID of the open database. A thread may hold several, including two of the same kind while one is closing. */
  database: number
  kind: ThreadDatabaseKind
  type: string
  request: unknown
}

export type ThreadResponse = { id: number; answer: unknown } | { id: number; failure: ThreadFailure }

export function rowOf(line: LogLine): LineRow {
  const { cursor, nodeId, seq, timeMs, receivedMs, clockOffsetMs, level, logger, message, fieldsJson, traceId } = line
  const rank = LOG_LEVELS.indexOf(level)
  return [cursor, nodeId, seq, timeMs, receivedMs, clockOffsetMs, rank, logger, message, fieldsJson, traceId]
}

export function lineOfRow(row: LineRow): LogLine {
  const [cursor, nodeId, seq, timeMs, receivedMs, clockOffsetMs, rank, logger, message, fieldsJson, traceId] = row
  const level = LOG_LEVELS[rank] ?? 'WARNING'
  return { cursor, nodeId, seq, timeMs, receivedMs, clockOffsetMs, level, logger, message, fieldsJson, traceId }
}
