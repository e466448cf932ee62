import { plain, type styler } from '../../client/terminal/style.ts'
import type { Trace, TraceStep } from '../../telemetry/contract/trace-schemas.ts'
import { levelText, messageText } from './log-text.ts'

type Style = ReturnType<typeof styler>

const BAR_CELLS = 24
const NAME_WIDTH_MAX = 60
const INDENTS_MAX = 12
const UNTRACED = ' (no trace ID: may be of another request)'
const NOT_KEPT = 'This trace is not stored, so the nodes forget its calls within minutes.'

export function durationText(ms: number): string {
  if (ms >= 1_000) return `${(ms / 1_000).toFixed(1)} s`
  return `${ms.toFixed(ms >= 10 ? 0 : 1)} ms`
}

/** Draws a trace as a waterfall, with each step's error and log lines below it. */
export function traceText(trace: Trace, style: Style): string {
  const { trace_id: id, timestamp, duration_ms: totalMs, steps, logs, notes } = trace
  const head = `${style('bold', `Trace ${plain(id)}`)}  ${plain(timestamp)}  ${durationText(totalMs)}`

  const nameWidth = Math.min(NAME_WIDTH_MAX, Math.max(0, ...steps.map((step) => nameOf(step).length)))
  const rows = steps.flatMap((step, index) => {
    const bar = style(step.error ? 'red' : 'cyan', barOf(step, totalMs))
    const time = durationText(step.duration_ms).padStart(8)
    const row = `${nameOf(step).padEnd(nameWidth)}  ${bar} ${time}  ${factsOf(step)}`
    const details = detailsOf(step, index === trace.cause, style)
    return [row, ...details.map((line) => `${indentOf(step)}  │ ${line}`)]
  })

  const others = logs.map(
    (line) => `  ${levelText(line, style)} ${plain(line.logger_name)}: ${messageText(line, style)}`,
  )
  const blocks = [
    [head, ...causeLines(trace, style)],
    rows,
    others.length > 0 ? ['Other log lines:', ...others] : [],
    [...notes, ...(trace.is_kept ? [] : [NOT_KEPT])].map((note) => style('dim', plain(note))),
  ]
  const texts = blocks.filter((lines) => lines.length > 0).map((lines) => lines.join('\n'))
  return `${texts.join('\n\n')}\n`
}

function causeLines({ steps, cause }: Trace, style: Style): string[] {
  const step = steps[cause ?? -1]
  if (!step?.error) return []

  const { message, location } = step.error
  const place = location === undefined ? '' : ` at ${plain(location)}`
  return [style('red', `Failed in ${plain(step.name)}${place}: ${plain(message)}`)]
}

function indentOf({ depth }: TraceStep): string {
  return '  '.repeat(Math.min(depth, INDENTS_MAX))
}

function nameOf(step: TraceStep): string {
  const kind = step.kind === 'event' || step.kind === 'task' ? `${step.kind} ` : ''
  return `${indentOf(step)}${kind}${plain(step.name)}`
}

function barOf({ offset_ms: offsetMs, duration_ms: durationMs }: TraceStep, totalMs: number): string {
  const cellsOf = (ms: number): number => (totalMs > 0 ? Math.max(0, Math.round((ms / totalMs) * BAR_CELLS)) : 0)
  const before = Math.min(BAR_CELLS - 1, cellsOf(offsetMs))
  const length = Math.min(BAR_CELLS - before, Math.max(1, cellsOf(durationMs)))
  return `${' '.repeat(before)}${'█'.repeat(length)}`.padEnd(BAR_CELLS)
}

function factsOf({ kind, service, node_id: nodeId, host, status, error }: TraceStep): string {
  const place = kind === 'call' || kind === 'task' ? nodeId : `${service} on ${nodeId}`
  const facts = [place, host, status ?? (error && 'failed')]
  return plain(facts.filter((fact) => fact !== undefined).join(', '))
}

function detailsOf({ error, logs }: TraceStep, isCause: boolean, style: Style): string[] {
  const lines = logs.map((line) => {
    const doubt = line.trace_id === undefined ? style('dim', UNTRACED) : ''
    return `${levelText(line, style)} ${messageText(line, style)}${doubt}`
  })
  if (!error) return lines

  const guess = error.is_guess ? ' (logged during this request, without a trace ID)' : ''
  const stack = (error.stack ?? []).map((frame) => style('dim', `  ${plain(frame)}`))
  return [...lines, style(isCause ? 'red' : 'dim', plain(error.message)) + guess, ...stack]
}
