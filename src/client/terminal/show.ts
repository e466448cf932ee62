import type { CliContext } from '../context.ts'
import { styler } from './style.ts'
import { type Column, renderTable } from './table.ts'

export const OUTPUT_FORMATS = ['table', 'json', 'yaml'] as const
export type OutputFormat = (typeof OUTPUT_FORMATS)[number]

/** Writes data to stdout as JSON or YAML, or as the text returned by `formatText`. */
export async function show(
  cli: CliContext,
  format: OutputFormat,
  data: unknown,
  formatText: () => string,
): Promise<void> {
  switch (format) {
    case 'json':
      cli.output.write(`${JSON.stringify(data, null, 2)}\n`)
      return
    case 'yaml': {
      const { stringify } = await import('yaml')
      cli.output.write(stringify(data))
      return
    }
    case 'table':
      cli.output.write(formatText())
  }
}

/** Like {@link show}, for a list. Prints `empty` to stderr instead of an empty table. */
export async function showRows<Row>(
  cli: CliContext,
  format: OutputFormat,
  rows: readonly Row[],
  columns: readonly Column<Row>[],
  empty: string,
): Promise<void> {
  if (format === 'table' && rows.length === 0) {
    cli.stderr.write(`${empty}\n`)
    return
  }
  await show(cli, format, rows, () => table(cli, rows, columns))
}

/** Renders a table sized and styled for stdout. */
export function table<Row>(cli: CliContext, rows: readonly Row[], columns: readonly Column<Row>[]): string {
  const width = cli.output.isTTY ? cli.output.columns || undefined : undefined
  return renderTable(rows, columns, { width, style: styler(cli.output, cli.environment) })
}

/** Formats `name value` lines, omitting undefined values. On a terminal, long values wrap with a hanging indent. */
export function facts(
  cli: CliContext,
  pairs: readonly (readonly [name: string, value: string | number | undefined])[],
): string {
  const style = styler(cli.output, cli.environment)
  const known = pairs.filter(([, value]) => value !== undefined)
  const width = Math.max(...known.map(([name]) => name.length))
  const indent = width + 2
  const available = cli.output.isTTY ? (cli.output.columns ?? 0) - indent : 0
  return known
    .map(([name, value]) => {
      const lines = available < VALUE_WIDTH_MIN ? [String(value)] : wrapText(String(value), available)
      return `${style('bold', name.padEnd(width))}  ${lines.join(`\n${' '.repeat(indent)}`)}\n`
    })
    .join('')
}

/** Below this width, wrapped text is harder to read than overflowing text. */
const VALUE_WIDTH_MIN = 20

/** Wraps at word boundaries. Long words are never split, so that they can be copied. */
function wrapText(text: string, width: number): string[] {
  const lines: string[] = []
  for (const word of text.split(' ')) {
    const last = lines.at(-1)
    if (last !== undefined && Array.from(last).length + 1 + Array.from(word).length <= width) {
      lines[lines.length - 1] = `${last} ${word}`
    } else lines.push(word)
  }
  return lines
}
