import { cutText } from '../../base/text/cut-text.ts'
import type { LogLine } from '../contract/log-line.ts'

const QUOTE_CHARACTERS_MAX = 300
/** A line on stderr without a level counts as a warning, even if it says `job failed: TypeError: …`. */
const PRINTED_ERROR = /(?:Error|Exception): \S|\b[Ff]ailed: [A-Za-z]/
/**
 * PostgreSQL calls it fatal whenever it closes or refuses a connection, even in an orderly stop, start or switchover. A server or a copy that
 * stays down is reported as a problem of its own.
 */
const POSTGRES_RESTART =
  /^\d{4}-[^[]{10,40}\[\d+\] (?:\S+ )?FATAL: {2}(?:the database system is (?:starting up|shutting down|not yet accepting)|terminating .{1,60} due to administrator command|could not (?:receive data from WAL stream|send (?:end-of-streaming message to primary|data to WAL stream)|connect to the primary server))/
/** Errors have stopped once there has been none for this long, and for {@link QUIET_GAPS} times their usual longest gap. */
const QUIET_MS = 15_000
const QUIET_GAPS = 3

export function isErrorLine({ level, message, fieldsJson }: LogLine): boolean {
  if (level !== 'WARNING') return level === 'ERROR' || (level === 'CRITICAL' && !POSTGRES_RESTART.test(message))

  const head = message.slice(0, QUOTE_CHARACTERS_MAX)
  return fieldsJson === '{}' && PRINTED_ERROR.test(head) && !/warn/i.test(head)
}

/** Returns the line's message, followed by that of its error. Pino calls that field `err`. */
export function errorTextOf({ message, fieldsJson }: Pick<LogLine, 'message' | 'fieldsJson'>): string {
  const { error, err = error } = JSON.parse(fieldsJson) as Record<string, { message?: unknown } | string | null>
  const detail = typeof err === 'string' ? err : err?.message
  return typeof detail !== 'string' || message.includes(detail) ? message : `${message}: ${detail}`
}

export function quoteError(line: Pick<LogLine, 'message' | 'fieldsJson'>): string {
  return cutText(errorTextOf(line).replace(/\s+/g, ' '), QUOTE_CHARACTERS_MAX)
}

/** @param timesMs of the latest errors, oldest first */
export function haveStopped(timesMs: readonly number[], nowMs: number): boolean {
  const gapsMs = timesMs.slice(1).map((timeMs, index) => timeMs - (timesMs[index] as number))
  // The longest gap may follow an unrelated error.
  const [longestMs = 0, usualMs = longestMs] = gapsMs.sort((a, b) => b - a)
  return nowMs - (timesMs.at(-1) ?? 0) >= Math.max(QUIET_MS, QUIET_GAPS * usualMs)
}
