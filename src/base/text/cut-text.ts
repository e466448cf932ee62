const MARK = '…'

/** Truncates a string to `charactersMax` characters, ending in `…`. Never leaves half of a surrogate pair. */
export function cutText(text: string, charactersMax: number): string {
  if (text.length <= charactersMax) return text
  return text.slice(0, charactersMax - MARK.length).toWellFormed() + MARK
}

/** Maximum length of the reason for a service's state. Coordinators reject a node report that contains a longer reason. */
const REASON_CHARACTERS_MAX = 4_096

export function cutReason(reason: string): string {
  return cutText(reason, REASON_CHARACTERS_MAX)
}
