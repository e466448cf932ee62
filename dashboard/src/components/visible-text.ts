/** Control and bidirectional characters, which could hide, reorder or break the displayed text. */
const UNSAFE_CHARACTERS = /[\p{Cc}\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu

/**
 * Makes untrusted text safe to show on one line by escaping control and bidirectional characters. HTML needs no escaping, because the result
 * is only rendered as a text node.
 */
export function escapeInvisible(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => {
    const code = character.codePointAt(0) ?? 0
    if (code < 0x20) return String.fromCodePoint(0x2400 + code)
    return `\\u${code.toString(16).padStart(4, '0')}`
  })
}

/** Returns the name in an actor label: `ada` for `person:ada`. */
export function actorName(label: string): string {
  return escapeInvisible(label.replace(/^(person|program):/, ''))
}
