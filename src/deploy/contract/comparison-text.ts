/* Lays out a comparison. The leader, the CLI and the dashboard import this module. */
import type { SnakeCased } from '../../base/json/field-names.ts'
import { plain, type TextStyle, unstyled } from '../../base/text/plain.ts'
import type { ComparisonRow } from './comparison.ts'

/** A row as the API returns it. */
export type ShownRow = SnakeCased<ComparisonRow>

type Cells = readonly [subject: string, current: string, after: string]

/** Stands for the side of a row on which its subject does not exist. */
export const ABSENT = '–'
/** A longer cell pushes the rest of its row onto the next line, so that nothing is cut off. */
const COLUMN_WIDTH_MAX = 40
const GAP = 2
const HEADER: Cells = ['', 'Current', 'After']

/** Returns each sentence once, because several services often lose the same commit. */
export function takenBack(rows: readonly Pick<ShownRow, 'takes_back'>[]): string[] {
  return [...new Set(rows.flatMap((row) => row.takes_back ?? []))]
}

/** Groups rows by service, in the coordinator's order. Those of the whole project have no heading, so they lead. */
export function byService<Row extends Pick<ShownRow, 'service'>>(rows: readonly Row[]): [string, Row[]][] {
  const groups = [...Map.groupBy(rows, ({ service = '' }) => service)]
  return groups.sort(([a], [b]) => Number(a !== '') - Number(b !== ''))
}

/** Formats a comparison for a terminal or a log: first what is taken back, and then a table. */
export function comparisonLines(rows: readonly ShownRow[], style: TextStyle = unstyled): string[] {
  if (rows.length === 0) return []

  const table = [HEADER, ...rows.map(cellsOf)]
  const currentStart = columnWidth(table.map(([subject]) => subject))
  const afterStart = currentStart + columnWidth(table.map(([, current]) => current))
  const starts = [0, currentStart, afterStart]

  const lines = takenBack(rows).map((sentence) => `${style('yellow', 'Taken back:')} ${plain(sentence)}`)
  lines.push(style('dim', alignCells(HEADER, starts).join('')))

  for (const [service, group] of byService(rows)) {
    if (service !== '') lines.push(style('bold', plain(service)))

    for (const row of group) {
      const aligned = alignCells(cellsOf(row), starts)
      lines.push(...aligned.map((line) => (row.takes_back === undefined ? line : style('yellow', line))))
    }
  }
  return lines
}

function cellsOf({ service, subject, current = ABSENT, after = ABSENT }: ShownRow): Cells {
  const indent = service === undefined ? '' : '  '
  return [indent + plain(subject), plain(current), plain(after)]
}

function columnWidth(cells: readonly string[]): number {
  const longest = cells.reduce((width, cell) => Math.max(width, cell.length), 0)
  return Math.min(longest, COLUMN_WIDTH_MAX) + GAP
}

function alignCells(cells: Cells, starts: readonly number[]): string[] {
  const lines: string[] = []
  let line = ''

  for (const [column, start] of starts.entries()) {
    if (line !== '' && line.length + GAP > start) {
      lines.push(line)
      line = ''
    }
    line = line.padEnd(start) + cells[column]
  }
  return [...lines, line]
}
