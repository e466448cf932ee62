import type { ApiLogLine } from '../../../../src/api/types.ts'
import { SPAN_FIELDS } from '../../../../src/telemetry/contract/log-line.ts'

/** Pino and Bunyan add these to every line. */
const ROUTINE_FIELDS: ReadonlySet<string> = new Set(['pid', 'hostname', 'v'])
const ERROR_FIELDS = ['err', 'error'] as const

interface LoggedError {
  type?: unknown
  name?: unknown
  message?: unknown
  stack?: unknown
}

/** Returns the line's message, followed by that of its error. A row has room for little else. */
export function messageText({ message, fields }: ApiLogLine): string {
  const { type, name = type, message: text } = errorOf(fields)?.error ?? {}
  if (typeof text !== 'string' || message.includes(text)) return message

  const named = typeof name === 'string' && !text.startsWith(`${name}: `) ? `${name}: ${text}` : text
  return `${message}: ${named.replaceAll(/[\r\n]\s*/g, ' ')}`
}

/** Formats the other fields on one line: `node_id=worker-1 took_ms=4`. The error's stack and the routine fields come last. */
export function fieldsText({ fields, trace_id: traceId }: ApiLogLine, charactersMax: number): string {
  const { field, error } = errorOf(fields) ?? {}
  const isShown = (name: string): boolean => name !== field && (traceId === undefined || !SPAN_FIELDS.has(name))
  const entries = Object.entries(fields ?? {}).filter(([name]) => isShown(name))
  const stack = Array.isArray(error?.stack) ? ` ${error.stack.join(' ')}` : ''

  const format = (isRoutine: boolean): string => {
    let text = ''
    for (const [name, value] of entries) {
      if (text.length >= charactersMax) break
      if (ROUTINE_FIELDS.has(name) === isRoutine)
        text += ` ${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`
    }
    return text
  }
  return (format(false) + stack + format(true)).slice(0, Math.max(0, charactersMax))
}

function errorOf(fields: ApiLogLine['fields']): { field: string; error: LoggedError } | undefined {
  for (const field of ERROR_FIELDS) {
    const error = fields?.[field] as LoggedError | null | undefined
    if (typeof error?.message === 'string') return { field, error }
  }
  return undefined
}
