/** Adds a full stop if needed. Does not capitalise, because the text may start with a name. */
export function sentence(text: string): string {
  const trimmed = text.trim()
  return /[.!?\u2026]$/.test(trimmed) ? trimmed : `${trimmed}.`
}

export { spanInWords as spanText } from '../../base/text/relative-time.ts'

/** Returns the sentence that names a second suspect, if there is one. */
export function alternativeText(change: { label: string } | undefined): string[] {
  return change ? [`The cause may also be ${change.label}, which ran too briefly to tell`] : []
}
