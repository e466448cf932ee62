import type { ApiLogLine } from '../../api/types.ts'
import { isLoggedError, loggedErrorText } from '../../base/logging/log-error.ts'
import { type Format, plain, type styler } from '../../client/terminal/style.ts'
import { SPAN_FIELDS } from '../../telemetry/contract/log-line.ts'

type Style = ReturnType<typeof styler>

const LEVEL_STYLES: Readonly<Record<string, Format>> = {
  DEBUG: 'dim',
  WARNING: 'yellow',
  ERROR: 'red',
  CRITICAL: 'redBright',
}

/** Lines at these levels are printed with their trace ID, so that users can find the other log lines of the same call. */
const SERIOUS: ReadonlySet<string> = new Set(['WARNING', 'ERROR', 'CRITICAL'])

export function lineText(line: ApiLogLine, style: Style): string {
  const { error } = line.fields
  const place = `${style('cyan', plain(line.node_id))} ${plain(line.logger_name)}`
  const head = `${plain(line.timestamp)} ${levelText(line, style)} ${place}: ${messageText(line, style)}`
  const isTraced = line.trace_id !== undefined && SERIOUS.has(line.level)
  const trace = isTraced ? style('dim', ` trace=${plain(line.trace_id ?? '')}`) : ''
  const frames = isLoggedError(error) && Array.isArray(error.stack) ? error.stack : []
  return `${head}${trace}\n${frames.map((frame) => style('dim', `    ${plain(String(frame))}\n`)).join('')}`
}

export function levelText({ level }: ApiLogLine, style: Style): string {
  const format = LEVEL_STYLES[level]
  const text = plain(level).padEnd(8)
  return format ? style(format, text) : text
}

/** Returns a line's message and its fields, without the IDs of its trace. */
export function messageText({ message, fields, trace_id: traceId }: ApiLogLine, style: Style): string {
  const isOfTrace = (name: string, value: unknown): boolean =>
    traceId !== undefined && (value === traceId || SPAN_FIELDS.has(name))
  const shown = Object.entries(fields).filter(([name, value]) => !isOfTrace(name, value))
  return (
    plain(message) + shown.map(([name, value]) => ` ${style('dim', `${plain(name)}=`)}${valueText(value)}`).join('')
  )
}

function valueText(value: unknown): string {
  if (isLoggedError(value)) return plain(loggedErrorText(value))
  return plain(typeof value === 'string' ? value : (JSON.stringify(value) ?? ''))
}
