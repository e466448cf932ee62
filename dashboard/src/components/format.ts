/* Compact formatting of numbers and times, at a consistent width. */

const UNITS = ['B', 'KB', 'MB', 'GB', 'TB', 'PB']

/** Formats bytes in powers of 1024, with at most three digits: `1.5 GB`. */
export function bytes(count: number | null | undefined): string {
  if (count === null || count === undefined) return '–'
  let value = count
  let unit = 0
  while (value >= 1000 && unit < UNITS.length - 1) {
    value /= 1024
    unit++
  }
  return `${value.toFixed(value >= 10 || unit === 0 ? 0 : 1)} ${UNITS[unit]}`
}

export function percent(value: number | null | undefined): string {
  if (value === null || value === undefined) return '–'
  return `${value < 1 ? Math.round(value * 10) / 10 : Math.round(value)} %`
}

/** Formats a number as `0.42`, `12` or `1.2k`, or as a dash if it is unknown. */
export function formatAmount(value: number | null | undefined): string {
  if (value === null || value === undefined) return '–'
  if (value >= 10_000) return `${(value / 1000).toFixed(0)}k`
  if (value >= 1000) return `${(value / 1000).toFixed(1)}k`
  return value >= 10 || Number.isInteger(value) ? value.toFixed(0) : value.toFixed(value >= 1 ? 1 : 2)
}

export function milliseconds(value: number | null | undefined): string {
  if (value === null || value === undefined) return '–'
  return value >= 1000 ? `${(value / 1000).toFixed(1)} s` : `${formatAmount(value)} ms`
}

/** Converts an API timestamp (ISO 8601, Unix milliseconds or Unix seconds) to Unix milliseconds. */
export function toUnixMs(moment: string | number): number {
  if (typeof moment === 'string') return Date.parse(moment)
  return moment < 100_000_000_000 ? moment * 1000 : moment
}

const YEAR_S = 31_557_600

/** Formats a duration with its two largest units: `3 d 4 h`. Two years or more are shown in years. */
export function duration(ms: number): string {
  const s = Math.max(0, Math.floor(ms / 1000))
  if (s < 60) return `${s} s`
  if (s < 3600) return `${Math.floor(s / 60)} min`
  if (s < 86_400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`
  if (s >= 2 * YEAR_S) return `${Math.round(s / YEAR_S)} y`
  const hours = Math.floor((s % 86_400) / 3600)
  return s < 864_000 && hours > 0 ? `${Math.floor(s / 86_400)} d ${hours} h` : `${Math.floor(s / 86_400)} d`
}

/** Formats a count with its noun, such as `1 line` or `1,200 lines`. */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** Shortens a digest or serial number to fit a table row: `5b1d0c19…63c1`. */
export function shortDigest(hex: string): string {
  return hex.length > 16 ? `${hex.slice(0, 8)}…${hex.slice(-4)}` : hex
}

/** Splits hex into groups of four digits for visual comparison. */
export function groupHexDigits(hex: string): string {
  return hex.includes(':') ? hex : (hex.match(/.{1,4}/g)?.join(' ') ?? hex)
}

const two = (value: number): string => String(value).padStart(2, '0')

/** Formats a local date and time in sortable form: `2026-01-02 03:04:05`. */
export function dateTime(moment: string | number): string {
  const date = new Date(toUnixMs(moment))
  if (Number.isNaN(date.getTime())) return '–'
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())} ${two(date.getHours())}:${two(date.getMinutes())}:${two(date.getSeconds())}`
}

/** The browser's time zone, such as `Europe/Oslo`. All times are shown and entered in it. */
export const TIME_ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone

/** Like {@link dateTime}, with the zone's offset at that time: `2026-01-02 03:04:05 UTC+1`. */
export function zonedTime(moment: string | number): string {
  const minutes = -new Date(toUnixMs(moment)).getTimezoneOffset()
  if (Number.isNaN(minutes)) return '–'

  const size = Math.abs(minutes)
  const offset = `${minutes < 0 ? '-' : '+'}${Math.floor(size / 60)}${size % 60 === 0 ? '' : `:${two(size % 60)}`}`
  return `${dateTime(moment)} UTC${minutes === 0 ? '' : offset}`
}

/** Converts the ISO 8601 times in a coordinator's sentence to the browser's zone. */
export function withZonedTimes(text: string): string {
  return text.replaceAll(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) => zonedTime(time))
}

/** Returns local midnight, `daysAfter` days after the given time. Handles the 23- and 25-hour days of daylight saving time. */
export function midnight(timeMs: number, daysAfter = 0): Date {
  const date = new Date(timeMs)
  return new Date(date.getFullYear(), date.getMonth(), date.getDate() + daysAfter)
}

/** Formats a time briefly: `03:02` for today, `3 Nov, 16:24` for this year, otherwise `3 Nov 2025`. */
export function shortTime(moment: string | number, nowMs: number): string {
  const date = new Date(toUnixMs(moment))
  if (Number.isNaN(date.getTime())) return '–'
  const time = dateTime(moment).slice(11, 16)
  const isOn = (daysAfter: number): boolean => date.toDateString() === midnight(nowMs, daysAfter).toDateString()
  if (isOn(0)) return time
  if (isOn(-1)) return `yesterday, ${time}`
  if (isOn(1)) return `tomorrow, ${time}`
  const day = date.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })
  return date.getFullYear() === new Date(nowMs).getFullYear() ? `${day}, ${time}` : `${day} ${date.getFullYear()}`
}

/** Formats the time of day with milliseconds: `03:04:05.678`. */
export function timeOfDay(moment: string): string {
  const date = new Date(moment)
  if (Number.isNaN(date.getTime())) return '–'
  return `${two(date.getHours())}:${two(date.getMinutes())}:${two(date.getSeconds())}.${String(date.getMilliseconds()).padStart(3, '0')}`
}
