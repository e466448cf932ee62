import { lastRunMs } from '../../base/text/cron.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Alert } from './alert.ts'

/**
 * A silence suppresses notifications while it is active. It applies to an alert only if every field of the silence matches the alert. Times
 * are Unix milliseconds. This type is also the storage format.
 */
export interface Silence {
  id: string
  alertId?: string | undefined
  rule?: string | undefined
  nodeId?: NodeId | undefined
  service?: string | undefined
  /** Start time. Defaults to the creation time. */
  fromMs?: number | undefined
  untilMs: number
  /** Restricts the silence to recurring windows, such as nights or weekly maintenance. */
  recurrence?: { schedule: string; timeZone: string; durationMs: number } | undefined
  by: string
  reason?: string | undefined
}

/** A currently active silence, with the time at which it expires or its window closes. */
export interface ActiveSilence extends Silence {
  endsMs: number
}

export function activeSilences(silences: readonly Silence[], nowMs: number): ActiveSilence[] {
  return silences.flatMap((silence) => {
    const endsMs = endOf(silence, nowMs)
    return endsMs === undefined ? [] : [{ ...silence, endsMs }]
  })
}

/** Returns the active silences that match an alert. */
export function silencesOf(alert: Alert, active: readonly ActiveSilence[]): ActiveSilence[] {
  return active.filter(
    ({ alertId, rule, nodeId, service }) =>
      (alertId === undefined || alertId === alert.id) &&
      (rule === undefined || rule === alert.rule) &&
      (nodeId === undefined || nodeId === alert.nodeId) &&
      (service === undefined || service === alert.service),
  )
}

/** Returns the time at which the silence expires or its current window closes. Returns undefined if the silence is not active now. */
function endOf({ fromMs = 0, untilMs, recurrence }: Silence, nowMs: number): number | undefined {
  if (nowMs < fromMs || nowMs >= untilMs) return undefined
  if (!recurrence) return untilMs
  const { schedule, timeZone, durationMs } = recurrence
  const beganMs = lastRunMs(schedule, timeZone, nowMs)
  if (beganMs === undefined || nowMs >= beganMs + durationMs) return undefined
  return Math.min(untilMs, beganMs + durationMs)
}
