/* Decides whether a release command has changed a database, while the app kept writing to it. See ADR 91. */
import type { ReleaseCommandOutcome, WriteCounts } from '../../deploy/plan/data-history.ts'
import type { DatabaseWrites } from '../contract/writes.ts'

/** A session reports the rows of its tables up to this much later. */
const REPORT_DELAY_MS = 10_000
/** The app may write this much more than its average, and this many rows besides. */
const BURST = { factor: 5, rows: 20 }

export interface WriteReading extends DatabaseWrites {
  atMs: number
}

/**
 * Compares the readings around a release command. No server says which session wrote a row, so a write counts as the
 * app's only if the same statement and table were also written, about as fast, while no release command ran.
 * @param previous the counts at the end of the previous release command
 * @returns undefined if it is unknown
 */
export function releaseCommandOutcome(
  previous: WriteCounts | undefined,
  before: WriteReading,
  after: WriteReading,
): ReleaseCommandOutcome | undefined {
  if (before.schema !== after.schema) return 'changed'
  if (before.epoch !== after.epoch) return undefined

  const atStart = countsOf(before).rows
  const written = after.counters.filter(({ id, rows }) => rows !== (atStart[id] ?? 0))
  if (written.some(({ kind }) => kind === 'ledger')) return 'changed'
  if (written.length === 0) return 'unchanged'
  if (!previous || !before.hasStatements || !after.hasStatements) return undefined

  const quietMs = Math.max(1, before.atMs - previous.atMs)
  const isUsual = ({ kind, id, rows }: DatabaseWrites['counters'][number]): boolean => {
    const start = atStart[id] ?? 0
    const usualRows = start - (previous.rows[id] ?? 0)
    const spanMs = after.atMs - before.atMs + (kind === 'table' ? REPORT_DELAY_MS : 0)
    return usualRows > 0 && rows > start && rows - start <= BURST.rows + (BURST.factor * usualRows * spanMs) / quietMs
  }
  return written.every(isUsual) ? 'unchanged' : undefined
}

export function countsOf({ atMs, counters }: WriteReading): WriteCounts {
  return { atMs, rows: Object.fromEntries(counters.map(({ id, rows }) => [id, rows])) }
}
