import { LOG_LEVELS, type LogEntry, type LogLevel } from '../../base/logging/log.ts'
import { recordOf } from '../../base/json/parse-json.ts'
import type { LogLine } from '../contract/log-line.ts'
import { FIELDS_CHARACTERS_MAX, LOGGER_CHARACTERS_MAX, MESSAGE_CHARACTERS_MAX } from './limits.ts'

/** A log line in the form in which it is stored in the spool and sent to `log_collector/add_logs`. */
export type ShippedLine = Pick<LogLine, 'timeMs' | 'level' | 'logger' | 'message' | 'fieldsJson' | 'traceId'>

/** The largest time that a Date can represent. A later time could be stored but not read back. */
const TIME_MS_MAX = 8.64e15
const TRACE_ID = /^[\da-f]{32}$/

/** Returns the trace ID in the line's fields or, if there is none, the trace ID of the current call. */
export function traceOf({ fields }: LogEntry, current: string | undefined): string | undefined {
  const own = fields['traceId'] ?? fields['trace_id']
  return typeof own === 'string' && TRACE_ID.test(own) ? own : current
}

/**
 * Formats an entry as one line of JSON, using the same field names as P2P Core 2. The entry's `fields` are embedded as a string, so that they
 * can be forwarded without parsing and their keys cannot collide with the top-level keys.
 */
export function textOfEntry(entry: LogEntry, traceId: string | undefined): string {
  const { timeMs, level, logger, message, fields } = entry
  const trace = traceOf(entry, traceId)
  const fieldsJson = boundedFields(fields)
  return JSON.stringify({
    timestamp: timeMs,
    level,
    logger_name: boundedText(logger, LOGGER_CHARACTERS_MAX),
    message: boundedText(message, MESSAGE_CHARACTERS_MAX),
    ...(fieldsJson !== '{}' && { fields: fieldsJson }),
    ...(trace !== undefined && { trace_id: trace }),
  })
}

/**
 * Sanitises a line from another node: replaces missing or mistyped values, truncates strings, and escapes characters that could spoof a line
 * or control a terminal. Never throws.
 */
export function lineOf(value: unknown): ShippedLine {
  const { timestamp, level, logger_name, message, fields, trace_id } = recordOf(value)
  return {
    timeMs:
      Number.isInteger(timestamp) && (timestamp as number) >= 0 && (timestamp as number) <= TIME_MS_MAX
        ? (timestamp as number)
        : 0,
    level: LOG_LEVELS.includes(level as LogLevel) ? (level as LogLevel) : 'WARNING',
    logger: safeText(logger_name, LOGGER_CHARACTERS_MAX) || 'unknown',
    message: safeText(message, MESSAGE_CHARACTERS_MAX),
    fieldsJson: fields === undefined ? '{}' : safeFields(fields),
    traceId: typeof trace_id === 'string' && TRACE_ID.test(trace_id) ? trace_id : '',
  }
}

/** Truncates a string and notes how many characters were removed. */
export function boundedText(text: string, max: number): string {
  return text.length <= max ? text : `${text.slice(0, max).toWellFormed()}… [${text.length - max} more characters]`
}

/** Serialises the fields as a JSON object. Oversized or unserialisable fields are replaced with a placeholder. */
export function boundedFields(fields: Record<string, unknown>): string {
  let json: string
  try {
    json = JSON.stringify(fields)
  } catch {
    return '{"…":"[fields cannot be serialised as JSON]"}'
  }
  if (json.length <= FIELDS_CHARACTERS_MAX) return json
  const retained = withoutLarge(fields)
  return retained.length <= FIELDS_CHARACTERS_MAX ? retained : `{"…":"[fields omitted: ${json.length} characters]"}`
}

function withoutLarge(fields: Record<string, unknown>): string {
  const entries = Object.entries(fields)
  const share = FIELDS_CHARACTERS_MAX / entries.length / 2
  const retained = entries.map(([name, value]) => {
    const { length } = JSON.stringify(value) ?? ''
    return [name, length <= share ? value : `[${length} characters omitted]`]
  })
  return JSON.stringify(Object.fromEntries(retained))
}

/** Matches C0, DEL and C1 control characters, line and paragraph separators, bidirectional overrides and unpaired surrogates. */
// oxlint-disable-next-line no-control-regex
const UNSAFE = /[\u0000-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069\ud800-\udfff]/u
const ALL_UNSAFE = new RegExp(UNSAFE, 'gu')

function safeText(value: unknown, max: number): string {
  if (typeof value !== 'string') return value === undefined ? '' : '[not a string]'
  return boundedText(value, max).replace(ALL_UNSAFE, escapeCharacter)
}

function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}

function safeFields(value: unknown): string {
  if (typeof value !== 'string') return '{"…":"[fields are not a string]"}'
  if (value.length > FIELDS_CHARACTERS_MAX) return `{"…":"[fields omitted: ${value.length} characters]"}`
  try {
    const fields: unknown = JSON.parse(value)
    if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) throw new TypeError('not an object')
    // Once the fields are serialised again, unsafe characters can occur only inside JSON strings. Escaping them there does not change the
    // value.
    return UNSAFE.test(value) ? JSON.stringify(fields).replace(ALL_UNSAFE, escapeCharacter) : value
  } catch {
    return '{"…":"[fields are not a JSON object]"}'
  }
}
