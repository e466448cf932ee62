export type TextFormat = 'bold' | 'dim' | 'red' | 'green' | 'yellow' | 'cyan'

/** Colours text for a terminal. */
export type TextStyle = (format: TextFormat, text: string) => string

export const unstyled: TextStyle = (_format, text) => text

/** Collapses untrusted text to one line and replaces control characters, to prevent terminal escape injection. */
export function plain(text: string): string {
  return text.replace(/\s+/g, ' ').replace(/[\p{Cc}\p{Bidi_Control}]/gu, '\uFFFD')
}
