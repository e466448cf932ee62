import type { CliContext, Output } from '../context.ts'

const CLEAR_BELOW = '\u001B[J'
/** Escape sequences that turn line wrapping off and on. With wrapping off, a line wider than the terminal still takes only one row. */
const WRAP_OFF = '\u001B[?7l'
const WRAP_ON = '\u001B[?7h'
const ROWS_DEFAULT = 24
/** Matches an ANSI colour sequence, which has zero width. */
const COLOUR = /(\p{Cc}\[[\d;]*m)/u

/** Terminal output that is redrawn in place. */
export interface LiveText {
  /** @param text complete lines; they are truncated to the terminal's width, and lines beyond its height are replaced by a count */
  draw(text: string): void
  /** Whether the terminal has room for this many lines. */
  fits(lines: number): boolean
}

/** Whether progress goes to a terminal that can redraw it. */
export function canRedraw({ stderr, environment }: Pick<CliContext, 'stderr' | 'environment'>): boolean {
  return stderr.isTTY === true && environment.TERM !== 'dumb'
}

export function createLiveText(output: Output): LiveText {
  let drawnLines = 0
  // A terminal whose size was never set reports 0.
  const room = (): number => Math.max(1, (output.rows || ROWS_DEFAULT) - 1)
  return {
    fits: (lines) => lines <= room(),
    draw(text) {
      const lines = text.split('\n').slice(0, -1)
      const available = room()
      const shown =
        lines.length <= available
          ? lines
          : [...lines.slice(0, available - 1), `… and ${lines.length - available + 1} more`]
      const back = drawnLines > 0 ? `\u001B[${drawnLines}A` : ''
      output.write(
        `${back}\r${CLEAR_BELOW}${WRAP_OFF}${shown.map((line) => `${cut(line, output.columns)}\n`).join('')}${WRAP_ON}`,
      )
      drawnLines = shown.length
    },
  }
}

/**
 * Truncates a line to a number of code points. This matches the displayed width exactly for Latin scripts, and approximately for other
 * scripts.
 */
function cut(line: string, width = 0): string {
  const parts = line.split(COLOUR).map((text) => (COLOUR.test(text) ? text : Array.from(text)))
  const length = parts.reduce((sum, part) => sum + (typeof part === 'string' ? 0 : part.length), 0)
  // A terminal whose size was never set reports 0.
  if (width === 0 || length <= width) return line
  let available = width - 1
  const shown = parts.map((part) => {
    if (typeof part === 'string') return part
    if (part.length <= available) {
      available -= part.length
      return part.join('')
    }
    const end = available < 0 ? '' : `${part.slice(0, available).join('')}…`
    available = -1
    return end
  })
  return shown.join('')
}
