import { isoTime } from '../../base/time.ts'
import type { AlertsWire, AlertWire, SilenceWire } from '../contract/alert-schemas.ts'
import { partsOf } from '../contract/problem-parts.ts'
import type { ProblemPeriod } from '../problems/problem-history.ts'
import type { Alert } from './alert.ts'
import { isFlapping } from './alert-machine.ts'
import { type ActiveSilence, type Silence, silencesOf } from './silence.ts'

const RANKS = { error: 0, warning: 1, info: 2 } as const

/** Display order: firing alerts first, by severity, then newest first. */
export function firingFirst(a: Alert, b: Alert): number {
  const rank = (alert: Alert): number => (alert.state === 'firing' ? RANKS[alert.severity] : 3)
  return rank(a) - rank(b) || (b.resolvedMs ?? b.sinceMs) - (a.resolvedMs ?? a.sinceMs)
}

/** Returns the alert fields shared by the API and notifications. */
export function alertFacts(alert: Omit<Alert, 'state' | 'seenMs' | 'firedMs'>) {
  const { id, rule, severity, title, detail, remedy, nodeId, service, host, sinceMs } = alert
  return {
    id,
    rule,
    severity,
    title,
    detail,
    ...(remedy !== undefined && { remedy }),
    parts: partsOf(alert),
    ...(nodeId !== undefined && { node_id: nodeId }),
    ...(service !== undefined && { service }),
    ...(host !== undefined && { host }),
    since: isoTime(sinceMs),
  }
}

/** Converts an alert to its API representation. @param silences the active silences */
export function alertWire(alert: Alert, silences: readonly ActiveSilence[], nowMs: number): AlertWire {
  const { state, sinceMs, firedMs, resolvedMs, acknowledged } = alert
  const silencedMs = Math.max(0, ...silencesOf(alert, silences).map(({ endsMs }) => endsMs))
  return {
    ...alertFacts(alert),
    ...(alert.cause !== undefined && { cause: alert.cause }),
    ...(alert.brief !== undefined && { brief: alert.brief }),
    // An alert that has fired before and is pending again is still shown as resolved.
    state: state === 'firing' ? 'firing' : 'resolved',
    fired_at: isoTime(firedMs.at(-1) ?? sinceMs),
    ...(resolvedMs !== undefined && { resolved_at: isoTime(resolvedMs) }),
    is_flapping: isFlapping(alert, nowMs),
    ...(alert.isCleared && { is_cleared: true }),
    ...(acknowledged && {
      acknowledged: {
        by: acknowledged.by,
        at: isoTime(acknowledged.atMs),
        ...(acknowledged.note !== undefined && { note: acknowledged.note }),
      },
    }),
    ...(silencedMs > 0 && { silenced_until: isoTime(silencedMs) }),
  }
}

/** Returns the problems that have ended, the latest first. */
export function pastProblemsWire(periods: readonly ProblemPeriod[]): NonNullable<AlertsWire['past_problems']> {
  return periods
    .flatMap(({ sinceMs, untilMs, seenThrough: _seenThrough, ...facts }) =>
      untilMs === undefined ? [] : { ...facts, since: isoTime(sinceMs), until: isoTime(untilMs) },
    )
    .sort((a, b) => b.until.localeCompare(a.until))
}

/** Converts a silence to its API representation. */
export function silenceWire({
  id,
  alertId,
  rule,
  nodeId,
  service,
  fromMs,
  untilMs,
  recurrence,
  by,
  reason,
}: Silence): SilenceWire {
  return {
    id,
    ...(alertId !== undefined && { alert_id: alertId }),
    ...(rule !== undefined && { rule }),
    ...(nodeId !== undefined && { node_id: nodeId }),
    ...(service !== undefined && { service }),
    ...(fromMs !== undefined && { from: isoTime(fromMs) }),
    until: isoTime(untilMs),
    ...(recurrence && {
      recurrence: {
        schedule: recurrence.schedule,
        time_zone: recurrence.timeZone,
        duration_s: recurrence.durationMs / 1_000,
      },
    }),
    by,
    ...(reason !== undefined && { reason }),
  }
}
