import { Link } from '@tanstack/react-router'
import { Fragment } from 'react'
import type { ApiTimelineEvent } from '../../../../src/api/types.ts'
import { dateTime, midnight } from '../format.ts'
import { Mark, toneOf } from '../state.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

const KINDS: Record<string, string> = {
  deploy: 'Deployment',
  health: 'Health',
  member: 'Node',
  certificate: 'Certificate',
  person: 'User',
  log: 'Log errors',
  alert: 'Alert',
}

/** Events grouped by day, newest first, each with its time, severity, title and related links. */
export function TimelineRows({ events }: { events: readonly ApiTimelineEvent[] }) {
  const now = useNow()
  let day = ''
  return events.map((event) => {
    const moment = dateTime(event.time)
    const isNewDay = moment.slice(0, 10) !== day
    day = moment.slice(0, 10)
    return (
      <Fragment key={event.id}>
        {isNewDay && <div className="timeline-day muted small">{dayName(day, now)}</div>}
        <div className="timeline-row">
          <time className="muted mono" dateTime={event.time} title={moment}>
            {moment.slice(11)}
          </time>
          <span className="state">
            <Mark tone={event.severity === 'info' ? 'off' : toneOf(event.severity)} />
            <span className="hidden-text">{event.severity}</span>
          </span>
          <div className="wrap">
            {escapeInvisible(event.title)}
            {event.detail !== undefined && event.detail !== '' && (
              <p className="muted small wrap">{escapeInvisible(event.detail)}</p>
            )}
          </div>
          <EventLinks event={event} />
        </div>
      </Fragment>
    )
  })
}

/** Returns `Today`, `Yesterday` or the date. */
function dayName(day: string, now: number): string {
  if (day === dateTime(now).slice(0, 10)) return 'Today'
  return day === dateTime(midnight(now, -1).getTime()).slice(0, 10) ? 'Yesterday' : day
}

function EventLinks({ event: { kind, node_id: node, service, time } }: { event: ApiTimelineEvent }) {
  return (
    <span className="timeline-places muted small">
      {KINDS[kind] ?? escapeInvisible(kind)}
      {service !== undefined && (
        <>
          {' · '}
          <Link to="/services/$service" params={{ service }}>
            {escapeInvisible(service)}
          </Link>
        </>
      )}
      {node !== undefined && (
        <>
          {' · '}
          <Link to="/nodes/$nodeId" params={{ nodeId: node }}>
            {escapeInvisible(node)}
          </Link>
          {' · '}
          <Link to="/logs" search={{ node, at: time }}>
            logs
          </Link>
        </>
      )}
    </span>
  )
}
