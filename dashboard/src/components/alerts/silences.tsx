import { Button, NativeSelect, TextInput } from '@mantine/core'
import { useMutation, useQueryClient } from '@tanstack/react-query'
import { type FormEvent, useState } from 'react'
import type { ApiCallOptions, ApiSilence } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { parseTime } from '../../live/parse-time.ts'
import { useCluster } from '../../live/use-live.ts'
import { StyledButton } from '../confirm-button.tsx'
import { ErrorMessage } from '../empty.tsx'
import { formatCount, shortTime } from '../format.ts'
import { Section } from '../section.tsx'
import { useNow } from '../time.tsx'
import { actorName, escapeInvisible } from '../visible-text.ts'

const HOUR_S = 3_600
const DAY_S = 24 * HOUR_S
const TIMES = [
  { value: String(HOUR_S), label: '1 hour' },
  { value: String(4 * HOUR_S), label: '4 hours' },
  { value: String(10 * HOUR_S), label: '10 hours' },
  { value: String(DAY_S), label: '1 day' },
  { value: String(7 * DAY_S), label: '1 week' },
]
const REPEATS = [
  { value: '', label: 'once' },
  { value: 'daily', label: 'daily' },
  { value: 'weekly', label: 'weekly' },
]

/** Active and scheduled silences, with a form to add one, e.g. for a maintenance window or overnight. */
export function Silences({ silences, mayChange }: { silences: readonly ApiSilence[]; mayChange: boolean }) {
  const now = useNow()
  const queries = useQueryClient()
  const removing = useMutation({
    mutationFn: (id: string) => call('DELETE /api/alerts/silences/{id}', { params: { id } }),
    onSuccess: () => queries.invalidateQueries({ queryKey: ['alerts'] }),
  })
  if (silences.length === 0 && !mayChange) return null
  return (
    <Section title="Silences" note={silences.length > 0 ? `${silences.length}` : undefined}>
      {silences.map((silence) => (
        <div key={silence.id} className="line-row">
          <span className="wrap">
            {escapeInvisible(
              [silence.alert_id, silence.rule, silence.node_id, silence.service].filter(Boolean).join(' · '),
            )}{' '}
            <span className="muted small">
              {scheduleText(silence, now)}, by {actorName(silence.by)}
              {silence.reason === undefined ? '' : `: ${escapeInvisible(silence.reason)}`}
            </span>
          </span>
          {mayChange && (
            <StyledButton appearance="link" onClick={() => removing.mutate(silence.id)}>
              Remove
            </StyledButton>
          )}
        </div>
      ))}
      {mayChange && <NewSilence />}
    </Section>
  )
}

function scheduleText({ from, until, recurrence }: ApiSilence, nowMs: number): string {
  if (recurrence) {
    const { schedule, time_zone: zone, duration_s: seconds } = recurrence
    const long =
      seconds < HOUR_S ? formatCount(Math.round(seconds / 60), 'minute') : formatCount(seconds / HOUR_S, 'hour')
    return `${repeatText(schedule)} (${zone}) for ${long}`
  }
  const startText = from !== undefined && Date.parse(from) > nowMs ? `from ${shortTime(from, nowMs)} ` : ''
  return `${startText}until ${shortTime(until, nowMs)}`
}

const WEEKDAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday']

/** Describes a schedule in words if it is one that this form can create. Other schedules are shown as cron expressions. */
function repeatText(schedule: string): string {
  const [, minute, hour, day] = /^(\d+) (\d+) \* \* (\*|[0-6])$/.exec(schedule) ?? []
  if (minute === undefined || hour === undefined) return `at "${escapeInvisible(schedule)}"`
  const time = `${hour.padStart(2, '0')}:${minute.padStart(2, '0')}`
  return `every ${day === '*' ? 'day' : WEEKDAYS[Number(day)]} at ${time}`
}

function NewSilence() {
  const queries = useQueryClient()
  const nodes = useCluster((view) => view.nodes)
  const services = useCluster((view) => view.services)
  const [what, setWhat] = useState('')
  const [from, setFrom] = useState('')
  const [seconds, setSeconds] = useState(String(HOUR_S))
  const [repeat, setRepeat] = useState('')
  const creating = useMutation({
    mutationFn: () =>
      call('POST /api/alerts/silences', { body: requestOf({ what, from, seconds: Number(seconds), repeat }) }),
    onSuccess: () => {
      setWhat('')
      return queries.invalidateQueries({ queryKey: ['alerts'] })
    },
  })
  const submit = (event: FormEvent): void => {
    event.preventDefault()
    creating.mutate()
  }
  return (
    <form className="form" onSubmit={submit}>
      <div className="form-row">
        <NativeSelect label="Silence" value={what} onChange={(event) => setWhat(event.currentTarget.value)}>
          <option value="">Select…</option>
          <optgroup label="Nodes">
            {nodes.map(({ node_id: id }) => (
              <option key={id} value={`node_id:${id}`}>
                {escapeInvisible(id)}
              </option>
            ))}
          </optgroup>
          <optgroup label="Services">
            {services.map(({ name }) => (
              <option key={name} value={`service:${name}`}>
                {escapeInvisible(name)}
              </option>
            ))}
          </optgroup>
        </NativeSelect>
        <TextInput
          label="Start"
          placeholder="now"
          title="A time such as 22:00 or 2026-12-31 22:00"
          value={from}
          onChange={(event) => setFrom(event.currentTarget.value)}
        />
        <NativeSelect
          label="Duration"
          data={TIMES}
          value={seconds}
          onChange={(event) => setSeconds(event.currentTarget.value)}
        />
        <NativeSelect
          label="Repeat"
          data={REPEATS}
          value={repeat}
          onChange={(event) => setRepeat(event.currentTarget.value)}
        />
        <Button type="submit" variant="default" loading={creating.isPending} disabled={what === ''}>
          Silence
        </Button>
      </div>
      {creating.error && <ErrorMessage>{messageOf(creating.error)}</ErrorMessage>}
    </form>
  )
}

/** @throws {Error} if `from` is not a valid time */
function requestOf(form: {
  what: string
  from: string
  seconds: number
  repeat: string
}): ApiCallOptions<'POST /api/alerts/silences'>['body'] {
  const [kind = '', name] = form.what.split(/:(.*)/s)
  const nowMs = Date.now()
  const fromMs = form.from.trim() === '' ? nowMs : parseStartTime(form.from, nowMs)
  if (fromMs === undefined) throw new Error(`Invalid time "${form.from}". Use 22:00 or 2026-12-31 22:00.`)
  const begin = new Date(fromMs)
  if (form.repeat !== '') {
    const day = form.repeat === 'weekly' ? begin.getDay() : '*'
    const schedule = `${begin.getMinutes()} ${begin.getHours()} * * ${day}`
    const zone = Intl.DateTimeFormat().resolvedOptions().timeZone
    return { [kind]: name, recurrence: { schedule, time_zone: zone, duration_s: form.seconds } }
  }
  const until = new Date(fromMs + form.seconds * 1_000).toISOString()
  return { [kind]: name, until, ...(fromMs > nowMs && { from: begin.toISOString() }) }
}

/** Parses a start time. A time without a date means its next occurrence, because silences are planned ahead. */
function parseStartTime(text: string, nowMs: number): number | undefined {
  const found = parseTime(text, nowMs)
  const isTimeOnly = /^\d{1,2}:\d\d$/.test(text.trim())
  return found !== undefined && isTimeOnly && found < nowMs ? found + DAY_S * 1_000 : found
}
