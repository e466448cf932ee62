import type { CSSProperties } from 'react'
import type { TimelineEntry } from '../../../../src/tasks/contract/task-schemas.ts'
import { dateTime, duration, milliseconds } from '../format.ts'
import { Mark } from '../state.tsx'
import { Ago, useNow } from '../time.tsx'
import type { Tone } from '../tone.ts'
import { escapeInvisible } from '../visible-text.ts'
import '../traces/traces.css'
import './tasks.css'

const MINUTE_MS = 60_000
const OUTCOMES: Record<TimelineEntry['outcome'], { tone: Tone; word: string }> = {
  succeeded: { tone: 'ok', word: '' },
  failed: { tone: 'bad', word: 'failed' },
  interrupted: { tone: 'warn', word: 'interrupted' },
  'timed-out': { tone: 'warn', word: 'timed out' },
  cancelled: { tone: 'off', word: 'cancelled' },
  pending: { tone: 'busy', word: 'in progress' },
}

/** A row for each attempt, step, sleep, wait and signal, with a bar for its time. */
export function TaskTimeline({ timeline }: { timeline: readonly TimelineEntry[] }) {
  const nowMs = useNow()
  const endOf = (entry: TimelineEntry): number => entry.ended_at_ms ?? Math.max(nowMs, entry.started_at_ms)
  const startMs = timeline[0]?.started_at_ms ?? 0
  const totalMs = Math.max(...timeline.map(endOf)) - startMs
  const share = (ms: number): string => `${totalMs > 0 ? (100 * ms) / totalMs : 0}%`

  return (
    <div className="waterfall task-timeline">
      <div className="waterfall-scale muted small" aria-hidden>
        <span>0</span>
        <span>{spanText(totalMs / 2)}</span>
        <span>{spanText(totalMs)}</span>
      </div>
      <ol aria-label="Steps of the task">
        {timeline.map((entry) => {
          const { kind, name, started_at_ms: startedMs } = entry
          const tookMs = endOf(entry) - startedMs
          const place = { '--depth': 0, '--offset': share(startedMs - startMs), '--length': share(tookMs) }
          return (
            <Entry key={`${kind} ${name} ${startedMs}`} entry={entry} tookMs={tookMs} place={place as CSSProperties} />
          )
        })}
      </ol>
    </div>
  )
}

function Entry({ entry, tookMs, place }: { entry: TimelineEntry; tookMs: number; place: CSSProperties }) {
  const { kind, name, outcome, error, value, node_id: nodeId, until_ms: untilMs } = entry
  const { tone, word } = OUTCOMES[outcome]
  const facts = [kind !== 'attempt' && kind, word, nodeId && `on ${nodeId}`].filter(Boolean).join(' · ')

  return (
    <li style={place} data-kind={kind} data-failed={outcome === 'failed'}>
      <details>
        <summary>
          <span className="step-name">
            <span className="name">
              <Mark tone={tone} /> {kind === 'attempt' ? `Attempt ${name}` : escapeInvisible(name)}
            </span>
            <span className="muted small">
              {escapeInvisible(facts)}
              {untilMs !== undefined && (
                <>
                  {kind === 'wait' ? ' · times out ' : ' · ends '}
                  <Ago at={untilMs} />
                </>
              )}
            </span>
          </span>
          <span className="step-track" aria-hidden>
            <span className="step-bar" />
          </span>
          <span className="step-time">{kind !== 'signal' && spanText(tookMs)}</span>
        </summary>
        <div className="step-detail">
          {error && <TaskError error={error} />}
          {value !== undefined && <pre>{jsonText(value)}</pre>}
          <p className="muted small">
            {kind === 'signal' ? 'Received' : 'Began'} at {dateTime(entry.started_at_ms)}.
          </p>
        </div>
      </details>
    </li>
  )
}

export function TaskError({ error }: { error: NonNullable<TimelineEntry['error']> }) {
  const { name, code, message, stack = [] } = error
  return (
    <div>
      <p className="bad wrap">
        <b>{escapeInvisible(code === undefined ? name : `${name} (${code})`)}:</b> {escapeInvisible(message)}
      </p>
      {stack.length > 0 && <pre>{stack.map(escapeInvisible).join('\n')}</pre>}
    </div>
  )
}

export function jsonText(value: unknown): string {
  return JSON.stringify(value, null, 2).split('\n').map(escapeInvisible).join('\n')
}

function spanText(ms: number): string {
  return ms < MINUTE_MS ? milliseconds(ms) : duration(ms)
}
