import { Cron } from 'croner'
import { messageOf } from '../errors.ts'

/**
 * Returns the first time after `afterMs` at which a schedule is due. Both times are Unix milliseconds. If a daylight saving change skips the
 * scheduled time, the schedule is due right after the clocks change. If a fixed scheduled time occurs twice because the clocks go back, only
 * the first occurrence counts.
 * @param schedule five fields, or six with seconds first
 * @param timeZone IANA name
 * @returns undefined if the schedule is never due again
 */
export function nextRunMs(schedule: string, timeZone: string, afterMs: number): number | undefined {
  return cron(schedule, timeZone).nextRun(new Date(afterMs))?.getTime()
}

/** Finds the last time at or before `atMs` at which a schedule was due. @returns undefined when there was none */
export function lastRunMs(schedule: string, timeZone: string, atMs: number): number | undefined {
  return cron(schedule, timeZone)
    .previousRuns(1, new Date(atMs + 1_000))[0]
    ?.getTime()
}

/** Returns a human-readable reason why a schedule is invalid, or undefined if it is valid. */
export function scheduleProblem(schedule: string, timeZone: string): string | undefined {
  try {
    return nextRunMs(schedule, timeZone, 0) === undefined ? `${schedule} never matches any date` : undefined
  } catch (error) {
    return messageOf(error)
  }
}

function cron(schedule: string, timeZone: string): Cron {
  // Without a callback, Cron only calculates times and starts no timer.
  return new Cron(schedule, { timezone: timeZone, mode: '5-or-6-parts', domAndDow: needsBothDays(schedule) })
}

// As in cron, a date normally has to match only one of the day-of-month and day-of-week fields. If either field starts with `*` (even with a
// step), the date must match both.
function needsBothDays(schedule: string): boolean {
  const [daysOfMonth, , daysOfWeek] = schedule.trim().split(/\s+/).slice(-3)
  return [daysOfMonth, daysOfWeek].some((field) => field?.startsWith('*'))
}
