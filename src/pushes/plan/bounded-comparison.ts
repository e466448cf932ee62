import { cutText } from '../../base/text/cut-text.ts'
import { plural } from '../../base/text/plural.ts'
import type { ComparisonRow } from '../../deploy/contract/comparison.ts'

const ROWS_MAX = 64
const CHARACTERS_MAX = 300

/** Shortens a comparison so that its push fits into one value of the store. A last row counts the omitted ones. */
export function boundedComparison(rows: readonly ComparisonRow[]): ComparisonRow[] {
  const shown = rows.slice(0, ROWS_MAX).map(shortened)
  const omitted = rows.length - shown.length
  if (omitted === 0) return shown

  return [...shown, { kind: 'setting', subject: 'Not shown', after: plural(omitted, 'more change') }]
}

function shortened(row: ComparisonRow): ComparisonRow {
  const short = { ...row }
  for (const field of ['subject', 'current', 'after', 'takesBack'] as const) {
    const text = row[field]
    if (text !== undefined) short[field] = cutText(text, CHARACTERS_MAX)
  }
  return short
}
