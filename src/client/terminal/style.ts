import { styleText } from 'node:util'
import type { Output } from '../context.ts'

export { plain } from '../../base/text/plain.ts'

export type Format = Parameters<typeof styleText>[0]

/** Returns a function that colours text on a terminal. Colours are disabled if NO_COLOR (no-color.org) or TERM=dumb is set. */
export function styler(
  output: Output,
  environment: Readonly<Record<string, string | undefined>>,
): (format: Format, text: string) => string {
  const isColored = output.isTTY === true && !environment.NO_COLOR && environment.TERM !== 'dumb'
  return (format, text) => (isColored ? styleText(format, text, { validateStream: false }) : text)
}
