import { usageError } from '../../base/errors.ts'
import { parseDuration } from '../../config/duration.ts'

/** A date with an optional time, seconds and zone. A space may replace the `T`. */
const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|UTC|[+-]\d\d(?::?\d\d)?)?)?$/i

/**
 * Parses a time (UTC unless it has a zone) or a duration relative to the local clock, and returns an ISO timestamp.
 * @param sign -1 counts a duration into the past, 1 into the future
 * @throws {CliError} P2P_CLI_USAGE
 */
export function parseTime(flag: string, text: string, nowMs: number, sign: -1 | 1 = -1): string {
  const spanMs = parseDuration(text)
  const moment = new Date(spanMs === undefined ? timeMs(flag, text.trim()) : nowMs + sign * spanMs)
  if (!Number.isNaN(moment.getTime())) return moment.toISOString()
  throw usageError(
    `Invalid ${flag} "${text}": expected a duration such as 90s, 10m, 2h or 1d, or a time such as 2026-01-02T03:04:05Z`,
  )
}

/** Like {@link parseTime}, but refuses a day without a time, and a time without a zone unless the local one is UTC. */
export function parseExactTime(flag: string, text: string, nowMs: number): string {
  const moment = parseTime(flag, text, nowMs)
  const [, day, time, zone] = TIME.exec(text.trim()) ?? []
  const local = new Date(moment).getTimezoneOffset()
  if (day === undefined || zone !== undefined || (time !== undefined && local === 0)) return moment
  const offset = `${local > 0 ? '-' : '+'}${new Date(Math.abs(local) * 60_000).toISOString().slice(11, 16)}`
  const example = `${day}T${time ?? '12:00'}`
  throw usageError(
    `${flag} "${text}" is ambiguous. Write ${example}Z for UTC, or ${example}${offset} for the time of this machine`,
  )
}

/**
 * Parses `--since` and `--until`.
 * @throws {CliError} P2P_CLI_USAGE if either is invalid or the range is empty
 */
export function parseRange(
  flags: { since?: string; until?: string },
  nowMs: number,
): { since: string | undefined; until: string | undefined } {
  const since = flags.since === undefined ? undefined : parseTime('--since', flags.since, nowMs)
  const until = flags.until === undefined ? undefined : parseTime('--until', flags.until, nowMs)
  if (since !== undefined && until !== undefined && since >= until) {
    const message = `--since ${flags.since} (${since}) is not before --until ${flags.until} (${until})`
    throw usageError(message)
  }
  return { since, until }
}

/** Returns Unix milliseconds, or NaN if invalid. `Date` alone would read 30 February as 2 March, and a time without a zone as local time. */
function timeMs(flag: string, text: string): number {
  const [, day, time = '00:00', zone = 'Z'] = TIME.exec(text) ?? []
  if (day === undefined) return NaN
  if (new Date(day).toJSON()?.slice(0, 10) !== day)
    throw usageError(`Invalid ${flag} "${text}": the date ${day} does not exist`)
  const offset = /^(z|utc)$/i.test(zone) ? 'Z' : `${zone.slice(0, 3)}:${zone.length > 3 ? zone.slice(-2) : '00'}`
  return Date.parse(`${day}T${time}${offset}`)
}
