const UNITS: readonly (readonly [name: string, ms: number])[] = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
]

/** Formats a duration, rounded to its largest unit: `45 s`, `3 h`, `29 d`. */
export function spanText(spanMs: number): string {
  const positive = Math.abs(spanMs)
  const [name, ms] = UNITS.find(([, unitMs]) => positive >= unitMs) ?? (UNITS[3] as readonly [string, number])
  return `${Math.round(positive / ms)} ${name}`
}

/** Formats a duration as `12 seconds`, `5 minutes`, `3 hours` or `2 days`. */
export function spanInWords(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000))
  const [count, unit] =
    seconds < 90
      ? [seconds, 'second']
      : seconds < 5_400
        ? [Math.round(seconds / 60), 'minute']
        : seconds < 129_600
          ? [Math.round(seconds / 3_600), 'hour']
          : [Math.round(seconds / 86_400), 'day']
  return `${count} ${unit}${count === 1 ? '' : 's'}`
}

/** Formats a time relative to now: `3 min ago`, `in 29 d`, `now`. Both arguments are Unix milliseconds. */
export function relativeTime(momentMs: number, nowMs: number): string {
  const span = momentMs - nowMs
  if (Math.abs(span) < 1_000) return 'now'
  return span > 0 ? `in ${spanText(span)}` : `${spanText(span)} ago`
}
