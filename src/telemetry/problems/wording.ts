/** Adds a full stop if needed. Does not capitalise, because the text may start with a name. */
export function sentence(text: string): string {
  const trimmed = text.trim()
  return /[.!?\u2026]$/.test(trimmed) ? trimmed : `${trimmed}.`
}

/** Formats a duration as `12 seconds`, `5 minutes`, `3 hours` or `2 days`. */
export function spanText(ms: number): string {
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

/** Returns the sentence that names a second suspect, if there is one. */
export function alternativeText(change: { label: string } | undefined): string[] {
  return change ? [`The cause may also be ${change.label}, which ran too briefly to tell`] : []
}
