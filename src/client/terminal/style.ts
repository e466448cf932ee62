import { styleText } from 'node:util'
import type { Output } from '../context.ts'

export type Format = Parameters<typeof styleText>[0]

/** Returns a function that colours text on a terminal. Colours are disabled if NO_COLOR (no-color.org) or TERM=dumb is set. */
export function styler(
  output: Output,
  environment: Readonly<Record<string, string | undefined>>,
): (format: Format, text: string) => string {
  const isColored = output.isTTY === true && !environment.NO_COLOR && environment.TERM !== 'dumb'
  return (format, text) => (isColored ? styleText(format, text, { validateStream: false }) : text)
}

/** Collapses untrusted text to one line and replaces control characters, to prevent terminal escape injection. */
export function plain(text: string): string {
  return text.replace(/\s+/g, ' ').replace(/[\p{Cc}\p{Bidi_Control}]/gu, '\uFFFD')
}
