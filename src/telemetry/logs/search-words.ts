import { termsOf } from '../../base/logging/log-search.ts'
import type { LogFilter } from '../contract/log-line.ts'

/** The index has only the end of a trace's ID, which is enough to narrow a search down. */
export const INDEXED_TRACE_CHARACTERS = 12
const TRIGRAMS_MAX = 32

/**
 * Returns an FTS5 query for the lines that may match: those with the trigrams of the filter's words. No user input is interpreted as syntax.
 * @returns undefined if no word has three characters
 */
export function trigramQuery({ search = '', host = '', traceId = '' }: LogFilter): string | undefined {
  const words = [traceId.slice(-INDEXED_TRACE_CHARACTERS), search, host].flatMap(termsOf).flat()
  const trigrams = words.flatMap((word) => [...word.matchAll(/(?=(...))/gu)].map(([, trigram]) => `"${trigram}"`))
  return trigrams.length > 0 ? [...new Set(trigrams)].slice(0, TRIGRAMS_MAX).join(' AND ') : undefined
}

/** Returns a case-insensitive substring matcher. */
export function substringMatcher(part: string | undefined): (text: string) => boolean {
  if (part === undefined || part === '') return () => true
  // A regular expression is seven times faster than lower-casing every string.
  const pattern = new RegExp(RegExp.escape(part), 'iu')
  return (text) => pattern.test(text)
}

/** Returns the JSON fragment that a line's fields contain if the line is about the given host. */
export function fieldOfHost(host: string): string {
  return `"host":${JSON.stringify(host)}`
}
