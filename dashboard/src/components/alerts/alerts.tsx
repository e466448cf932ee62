import { Link } from '@tanstack/react-router'
import type { ApiAlert } from '../../../../src/api/types.ts'
import { hasRole } from '../../api/session.ts'
import { useAlerts } from '../../live/use-alerts.ts'
import { useLive } from '../../live/use-live.ts'
import { AlertButtons, alertNotes } from './alert-buttons.tsx'
import { Empty } from '../empty.tsx'
import { partsOf } from '../../../../src/telemetry/contract/problem-parts.ts'
import { ProblemParts } from './problem-parts.tsx'
import { Section } from '../section.tsx'
import { Silences } from './silences.tsx'
import { Targets } from './targets.tsx'
import { Mark, toneOf } from '../state.tsx'
import { Ago, For, useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'
import { useMayOperate, useSeesCluster } from '../../live/use-rights.ts'

function AlertTitle({ alert: { title, service, node_id: nodeId } }: { alert: ApiAlert }) {
  if (service !== undefined) {
    return (
      <Link to="/services/$service" params={{ service }}>
        {escapeInvisible(title)}
      </Link>
    )
  }
  if (nodeId === undefined) return escapeInvisible(title)
  return (
    <Link to="/nodes/$nodeId" params={{ nodeId }}>
      {escapeInvisible(title)}
    </Link>
  )
}

function Firing({ alert }: { alert: ApiAlert }) {
  const now = useNow()
  const notes = alertNotes(alert, now)
  const isHandled = alert.acknowledged !== undefined || alert.silenced_until !== undefined
  return (
    <div className="line-row">
      <div className="wrap alert-text">
        <Mark tone={isHandled ? 'off' : toneOf(alert.severity)} />{' '}
        <b>
          <AlertTitle alert={alert} />
        </b>{' '}
        <span className="muted">
          <For since={alert.since} />
          {notes.length > 0 && `, ${escapeInvisible(notes.join(', '))}`}
        </span>
        <ProblemParts parts={partsOf(alert)} />
      </div>
      <span className="form-row">
        <AlertButtons alert={alert} />
      </span>
    </div>
  )
}

/** Firing and resolved alerts, silences, and notification targets with a test button. */
export function AlertsPanel() {
  const alerts = useAlerts()
  const { session } = useLive()
  const mayChange = hasRole(session.me, 'operator')
  const seesCluster = useSeesCluster()
  const mayTest = useMayOperate()
  if (!alerts) return null
  const firing = alerts.alerts.filter(({ state }) => state === 'firing')
  const resolved = alerts.alerts.filter(({ state }) => state === 'resolved')
  return (
    <div className="stack">
      <Section title="Firing" note={`${firing.length}`}>
        {firing.length === 0 ? (
          <Empty title="No alerts are firing" />
        ) : (
          firing.map((alert) => <Firing key={alert.id} alert={alert} />)
        )}
      </Section>
      {seesCluster && <Targets targets={alerts.targets} mayTest={mayTest} mayChange={hasRole(session.me, 'admin')} />}
      <Silences silences={alerts.silences} mayChange={mayChange} />
      {resolved.length > 0 && (
        <Section title="Resolved" note="last 24 hours">
          {resolved.map((alert) => (
            <div key={alert.id} className="line-row">
              <span className="wrap">
                <AlertTitle alert={alert} />
              </span>
              <span className="muted small">{alert.resolved_at !== undefined && <Ago at={alert.resolved_at} />}</span>
            </div>
          ))}
        </Section>
      )}
    </div>
  )
}
