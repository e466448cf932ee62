import { type Format, plain } from './style.ts'

/** One column of a table. */
export interface Column<Row> {
  title: string
  value(row: Row): string | number | undefined
  align?: 'right'
  /** When the table is too wide, this column is first truncated to this width, before other columns are affected. */
  widthMin?: number
  /** Whether the column may be dropped on a narrow terminal. The rightmost is dropped first. */
  isOptional?: boolean
  /** Whether to truncate in the middle, since names often differ only at the end. */
  isName?: boolean
  style?(row: Row): Format | undefined
}

/** Options for columns that hold names. */
export const NAME = { widthMin: 32, isName: true } as const
/** Minimum width at which a sentence or list is still useful. */
export const TEXT_WIDTH_MIN = 16

const GAP = '  '
const WIDTH_MIN = 6

/**
 * Renders a table with a header row. To fit `width`, it first truncates columns to their `widthMin`, then drops optional columns, and finally
 * truncates the widest columns further. Without a width (in a pipe), nothing is truncated.
 */
export function renderTable<Row>(
  rows: readonly Row[],
  columns: readonly Column<Row>[],
  options: { width: number | undefined; style: (format: Format, text: string) => string },
): string {
  const { width } = options
  const all = columns.map((column) => {
    const cells = rows.map((row) => plain(String(column.value(row) ?? '-')))
    return { column, cells, width: cells.reduce((width, cell) => Math.max(width, lengthOf(cell)), column.title.length) }
  })
  const shown = width === undefined ? all : columnsThatFit(all, width)

  const line = (texts: readonly string[], formatOf: (i: number) => Format | undefined): string =>
    texts
      .map((text, i) => {
        const cut = fit(text, shown[i] as VisibleColumn<Row>, i === shown.length - 1)
        const format = formatOf(i)
        return format === undefined ? cut : options.style(format, cut)
      })
      .join(GAP)
      .trimEnd()
  const header = line(
    shown.map(({ column }) => column.title),
    () => 'bold',
  )
  const body = rows.map((row, r) =>
    line(
      shown.map(({ cells }) => cells[r] as string),
      (i) => shown[i]?.column.style?.(row),
    ),
  )
  return [header, ...body].map((text) => `${text}\n`).join('')
}

interface VisibleColumn<Row> {
  column: Column<Row>
  cells: readonly string[]
  width: number
}

/** Chooses the columns and widths that fit the terminal. */
function columnsThatFit<Row>(all: readonly VisibleColumn<Row>[], screen: number): VisibleColumn<Row>[] {
  const minWidth = ({ column, width }: VisibleColumn<Row>): number => Math.min(width, column.widthMin ?? width)
  const shown = [...all]
  const available = (): number => screen - GAP.length * (shown.length - 1)
  while (sum(shown.map(minWidth)) > available()) {
    const optional = shown.findLastIndex(({ column }) => column.isOptional)
    if (optional === -1) break
    shown.splice(optional, 1)
  }
  const softFit = shrinkColumns(shown, available(), minWidth)
  return shrinkColumns(softFit, available(), () => WIDTH_MIN)
}

/** Shrinks the columns to fit, widest first. */
function shrinkColumns<Row>(
  shown: readonly VisibleColumn<Row>[],
  available: number,
  minWidth: (one: VisibleColumn<Row>) => number,
): VisibleColumn<Row>[] {
  const minWidths = shown.map(minWidth)
  const widths = shown.map(({ width }) => width)
  for (let excess = sum(widths) - available; excess > 0; excess--) {
    const cuttable = widths.map((width, i) => (width > (minWidths[i] as number) ? width : 0))
    const widest = cuttable.indexOf(Math.max(...cuttable))
    if (cuttable[widest] === 0) break
    widths[widest] = (widths[widest] as number) - 1
  }
  return shown.map((one, i) => ({ ...one, width: widths[i] as number }))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0)
}

function fit<Row>(text: string, { column, width }: VisibleColumn<Row>, isLast: boolean): string {
  const characters = Array.from(text)
  const { length } = characters
  if (length > width) {
    const end = column.isName ? Math.floor((width - 1) / 2) : 0
    return `${characters.slice(0, width - 1 - end).join('')}…${characters.slice(length - end).join('')}`
  }
  if (column.align === 'right') return ' '.repeat(width - length) + text
  return isLast ? text : text + ' '.repeat(width - length)
}

/** Counts code points. The count matches the displayed width exactly for Latin scripts, and approximately for other scripts. */
function lengthOf(text: string): number {
  return Array.from(text).length
}
