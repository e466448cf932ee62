import type { NodeId } from '../../base/cluster/identity.ts'
import type { LogLine } from '../contract/log-line.ts'
import { lineOf, type ShippedLine } from './line-text.ts'

/** A batch of unparsed lines from a node. */
export interface ReceivedBatch {
  /** ID of the node process that numbered the lines. */
  epoch: string
  first: number
  /** Number of lines that the node lost immediately before the first line. */
  lost: number
  /** When the batch was sent, in Unix milliseconds on the node's clock. */
  sentAtMs: number
  lines: readonly unknown[]
}

/** The lines of a batch that carry a coordinator's events and audit records. They are not log lines. */
export interface MarkedLines {
  epoch: string
  lines: { seq: number; copy: unknown }[]
}

interface ReceiveContext {
  nodeId: NodeId
  receivedMs: number
  /** The last stored sequence number for each of the node's epochs (process IDs). The latest epoch is last. */
  runs: ReadonlyMap<string, number>
  /** Maximum age of a stored line. */
  retentionMs: number
}

interface NewLines {
  /** The lines to store. They have no cursors yet. */
  lines: LogLine[]
  duplicates: number
  lost: number
}

/** A node's timestamps are corrected only if its clock is wrong by at least this much. */
const CLOCK_OFFSET_MS_MIN = 60_000

/** Returns the lines that are not yet stored, preceded by a placeholder for any lines that the node lost. */
export function newLines(batch: ReceivedBatch, reception: ReceiveContext): NewLines {
  const { receivedMs, runs } = reception
  const stored = runs.get(batch.epoch) ?? 0
  const duplicates = Math.min(batch.lines.length, Math.max(0, stored + 1 - batch.first))
  const offsetMs = Math.round(receivedMs - batch.sentAtMs)
  const clockOffsetMs = Math.abs(offsetMs) < CLOCK_OFFSET_MS_MIN ? 0 : offsetMs
  const lines = batch.lines
    .slice(duplicates)
    .map((value, index) =>
      isMarked(value)
        ? undefined
        : placed(lineOf(value), { seq: batch.first + duplicates + index, clockOffsetMs }, reception),
    )
    .filter((line) => line !== undefined)
  // The node may report a line as lost even though the coordinator has stored it. Do not count such lines.
  const reached = [...runs.values()].at(-1) ?? 0
  const lost = duplicates > 0 ? 0 : Math.min(batch.lost, batch.first - 1 - reached)
  if (lost <= 0 || batch.lines.length === 0) return { lines, duplicates, lost: 0 }
  const gap = placed(
    gapLine(lost, lines[0]?.timeMs ?? receivedMs),
    { seq: batch.first - 1, clockOffsetMs: 0 },
    reception,
  )
  return { lines: [gap, ...lines], duplicates, lost }
}

/** @returns undefined if the batch has no marked lines */
export function markedLines({ epoch, first, lines }: ReceivedBatch): MarkedLines | undefined {
  if (!lines.some(isMarked)) return undefined
  return {
    epoch,
    lines: lines.flatMap((line, index) => (isMarked(line) ? { seq: first + index, copy: line.copy } : [])),
  }
}

function isMarked(line: unknown): line is { copy: unknown } {
  return typeof line === 'object' && line !== null && 'copy' in line
}

/** Gives the line a plausible timestamp, which is neither in the future nor older than the retention period. */
function placed(
  { timeMs: reportedMs, level, logger, message, fieldsJson, traceId }: ShippedLine,
  { seq, clockOffsetMs }: { seq: number; clockOffsetMs: number },
  { nodeId, receivedMs, retentionMs }: ReceiveContext,
): LogLine {
  const timeMs = reportedMs + clockOffsetMs
  const isPossible = timeMs <= receivedMs + CLOCK_OFFSET_MS_MIN && timeMs >= receivedMs - retentionMs
  return {
    cursor: 0,
    nodeId,
    seq,
    timeMs: isPossible ? timeMs : receivedMs,
    receivedMs,
    clockOffsetMs: isPossible ? clockOffsetMs : receivedMs - reportedMs,
    level,
    logger,
    message,
    fieldsJson,
    traceId,
  }
}

function gapLine(lost: number, timeMs: number): ShippedLine {
  const message =
    lost === 1
      ? '1 log line is missing here: the node lost it'
      : `${lost} log lines are missing here: the node lost them`
  const fieldsJson = JSON.stringify({ lost, reason: 'the spool was full, its files were deleted, or its disk failed' })
  return { timeMs, level: 'WARNING', logger: 'Logs', message, fieldsJson, traceId: '' }
}
