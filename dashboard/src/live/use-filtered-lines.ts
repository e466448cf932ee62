import { useMemo, useRef } from 'react'
import type { ApiLogLine } from '../../../src/api/types.ts'
import { type LogFilter, matcherOf } from './log-filter.ts'
import { useLogLines } from './use-live.ts'

interface FilterCache {
  matches: (line: ApiLogLine) => boolean
  source: readonly ApiLogLine[]
  /** Number of source lines that have already been filtered. */
  seen: number
  lines: ApiLogLine[]
}

/**
 * Returns the lines that match a filter, oldest first. The node already filters the lines, so this hook only removes lines that were in flight
 * when the filter changed. Only new lines are checked, because checking all 100,000 on every frame would be too slow.
 * @param filter must be the same object as long as its values are unchanged
 */
export function useFilteredLines(filter: LogFilter): { lines: readonly ApiLogLine[]; version: number } {
  const { lines: source, version } = useLogLines(filter)
  const retained = useRef<FilterCache>(undefined)
  const matches = useMemo(() => matcherOf(filter), [filter])
  const known = retained.current
  // The buffer normally appends to its array in place. It replaces the array only when it evicts lines or receives lines out of order.
  if (known && known.matches === matches && known.source === source) {
    for (const line of source.slice(known.seen)) if (matches(line)) known.lines.push(line)
    known.seen = source.length
    return { lines: known.lines, version }
  }
  retained.current = { matches, source, seen: source.length, lines: source.filter(matches) }
  return { lines: retained.current.lines, version }
}
