import type { DatabaseSync } from 'node:sqlite'
import { largestShare } from '../../../base/services/fair-share.ts'
import type { ProjectIndex } from '../../../base/services/project-index.ts'
import { serviceOfLogger } from '../../contract/log-line.ts'
import type { LineCondition } from './line-shares.ts'
import { IS_TRACE_LINE } from './schema.ts'

/** The part of the store that traces may fill. */
const TRACES_PART = 0.1
/** The size of a typical span. Counting lines needs only the index. */
const LINE_BYTES = 400
const REMOVE_LINES = 2_000

interface LoggerLines {
  logger: string
  lines: number
}

/**
 * Selects the oldest trace lines of the largest service of the project that has the most.
 * @returns undefined while traces are within their budget
 */
export function excessTraceLines(
  db: DatabaseSync,
  projects: ProjectIndex,
  storeBytesMax: number,
): LineCondition | undefined {
  const traceLines = `lines INDEXED BY lines_of_traces WHERE ${IS_TRACE_LINE}`
  const counting = db.prepare(`SELECT logger, count(*) AS lines FROM ${traceLines} GROUP BY logger`)
  const counts = counting.all() as unknown as LoggerLines[]
  const excess = counts.reduce((sum, { lines }) => sum + lines, 0) - (storeBytesMax * TRACES_PART) / LINE_BYTES
  if (excess <= 0) return undefined

  const holderOf = ({ logger }: LoggerLines): string[] => {
    const service = serviceOfLogger(logger) ?? ''
    return [projects.find(service) ?? '', service]
  }
  const largest = largestShare(counts, holderOf, ({ lines }) => lines)
  const tenth = largest.reduce((sum, { lines }) => sum + lines, 0) / 10

  const oldest = `SELECT id FROM ${traceLines} AND logger IN (SELECT value FROM json_each(?)) ORDER BY id LIMIT ?`
  const loggers = JSON.stringify(largest.map(({ logger }) => logger))
  const rows = db.prepare(oldest).all(loggers, Math.ceil(Math.min(excess, tenth, REMOVE_LINES)))
  return ['l.id IN (SELECT value FROM json_each(?))', JSON.stringify(rows.map(({ id }) => id))]
}
