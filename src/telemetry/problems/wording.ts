/** Adds a full stop if needed. Does not capitalise, because the text may start with a name. */
export function sentence(text: string): string {
  const trimmed = text.trim()
  return /[.!?\u2026]$/.test(trimmed) ? trimmed : `${trimmed}.`
}

export { spanInWords as spanText } from '../../base/text/relative-time.ts'

export const TOO_WEAK = 'The evidence is too weak to undo it automatically'

export function loggedText(error: string | undefined): string | undefined {
  return error === undefined ? undefined : `The app logged: ${error}`
}

/** Returns the sentence that names a second suspect, if there is one. */
export function alternativeText(change: { label: string } | undefined): string[] {
  return change ? [`The cause may also be ${change.label}, which ran too briefly to tell`] : []
}

/** Formats a measured duration as `3 ms`, `1.4 s` or `12 s`. */
export function waitText(ms: number): string {
  if (ms < 1_000) return `${Number(ms.toPrecision(2))} ms`
  return `${Number((ms / 1_000).toFixed(ms < 10_000 ? 1 : 0))} s`
}
