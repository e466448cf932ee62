import type { CSSProperties } from 'react'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import type { StepError, Trace, TraceStep } from '../../../../src/telemetry/contract/trace-schemas.ts'
import { formatCount, milliseconds, timeOfDay } from '../format.ts'
import { fieldsText, messageText } from '../logs/fields-text.ts'
import { Mark } from '../state.tsx'
import { escapeInvisible } from '../visible-text.ts'
import './traces.css'

const INDENTS_MAX = 10
const FIELDS_CHARACTERS_MAX = 500

/** A row for each step, with a bar for its time. The step in which a failure began is open. */
export function Waterfall({ trace }: { trace: Trace }) {
  const { steps, cause, duration_ms: totalMs } = trace
  if (steps.length === 0) return <p className="muted">Only log lines remain of this trace.</p>

  return (
    <div className="waterfall">
      <div className="waterfall-scale muted small" aria-hidden>
        <span>0</span>
        <span>{milliseconds(totalMs / 2)}</span>
        <span>{milliseconds(totalMs)}</span>
      </div>
      <ol aria-label="Steps of the trace">
        {steps.map((step, index) => (
          <Step key={`${step.span_id} ${index}`} step={step} totalMs={totalMs} isCause={index === cause} />
        ))}
      </ol>
    </div>
  )
}

function Step({ step, totalMs, isCause }: { step: TraceStep; totalMs: number; isCause: boolean }) {
  const { kind, name, service, node_id: nodeId, host, status, error, logs } = step
  const share = (ms: number): string => `${totalMs > 0 ? (100 * ms) / totalMs : 0}%`
  const place = {
    '--depth': Math.min(step.depth, INDENTS_MAX),
    '--offset': share(step.offset_ms),
    '--length': share(step.duration_ms),
  } as CSSProperties
  const facts = [
    `${service} on ${nodeId}`,
    host,
    status,
    logs.length > 0 ? formatCount(logs.length, 'log line') : undefined,
  ]

  return (
    <li style={place} data-kind={kind} data-failed={error !== undefined}>
      <details open={isCause}>
        <summary>
          <span className="step-name">
            <span className="name">
              {error && <Mark tone="bad" />} {escapeInvisible(name)}
              {error && <span className="hidden-text"> failed</span>}{' '}
              {(kind === 'event' || kind === 'task') && <span className="tag">{kind}</span>}
            </span>
            <span className="muted small">{escapeInvisible(facts.filter(Boolean).join(' · '))}</span>
          </span>
          <span className="step-track" aria-hidden>
            <span className="step-bar" />
          </span>
          <span className="step-time">{milliseconds(step.duration_ms)}</span>
        </summary>
        <div className="step-detail">
          {error && <ErrorDetail error={error} />}
          <StepLines lines={logs} />
          <p className="muted small">
            Began after {milliseconds(step.offset_ms)}.{logs.length === 0 && ' It logged nothing.'}
          </p>
        </div>
      </details>
    </li>
  )
}

function ErrorDetail({ error: { message, stack, is_guess: isGuess } }: { error: StepError }) {
  return (
    <div>
      <p className="bad wrap">{escapeInvisible(message)}</p>
      {isGuess && <p className="muted small">Logged during this request, without a trace ID.</p>}
      {stack && <pre aria-label="Stack trace">{stack.map(escapeInvisible).join('\n')}</pre>}
    </div>
  )
}

export function StepLines({ lines }: { lines: readonly ApiLogLine[] }) {
  if (lines.length === 0) return null

  return (
    <ul className="step-lines" aria-label="Log lines">
      {lines.map((line) => (
        <li key={line.cursor}>
          <span className="muted">
            {timeOfDay(line.timestamp)} {line.level}
          </span>{' '}
          {escapeInvisible(messageText(line))}
          <span className="muted">{escapeInvisible(fieldsText(withoutRepeats(line), FIELDS_CHARACTERS_MAX))}</span>
          {line.trace_id === undefined && <span className="muted"> (no trace ID: may be of another request)</span>}
        </li>
      ))}
    </ul>
  )
}

/** The page already shows the trace's ID. */
function withoutRepeats(line: ApiLogLine): ApiLogLine {
  const fields = Object.entries(line.fields).filter(([, value]) => value !== line.trace_id)
  return { ...line, fields: Object.fromEntries(fields) }
}
