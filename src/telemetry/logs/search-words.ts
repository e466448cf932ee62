import type { LogFilter } from '../contract/log-line.ts'

/** Matches a word in the same way as the tokenizer of the search index. A word consists of letters and digits in any writing system. */
const WORD = /[\p{L}\p{N}\p{Co}]+/gu
const NO_WORD = '[^\\p{L}\\p{N}\\p{Co}]'
const TERMS_MAX = 16

/**
 * Splits a search string into terms. A term's words must be adjacent, and the last word matches as a prefix. Punctuation only separates words:
 * `worker-1 fail` becomes [['worker', '1'], ['fail']].
 */
function termsOf(search: string): string[][] {
  return search
    .split(/\s+/)
    .map((term) => term.match(WORD) ?? [])
    .filter((words) => words.length > 0)
    .slice(0, TERMS_MAX)
}

/**
 * @param traceId letters and digits only
 * @returns an FTS5 query in which no user input is interpreted as syntax, or undefined if there are no words
 */
export function wordsQuery({
  search = '',
  host = '',
  traceId,
}: Pick<LogFilter, 'search' | 'host' | 'traceId'>): string | undefined {
  const terms = [...termsOf(search), ...termsOf(host)].map((words) => `{message fields} : "${words.join(' ')}" *`)
  if (traceId !== undefined) terms.push(`trace : "${traceId}"`)
  return terms.length > 0 ? terms.join(' AND ') : undefined
}

/** In-memory equivalent of the index search. If `search` contains no words, every line matches. */
export function wordsMatcher(search: string | undefined): (message: string, fieldsJson: string) => boolean {
  const patterns = termsOf(search ?? '').map(
    (words) => new RegExp(`(?<![\\p{L}\\p{N}\\p{Co}])${words.join(`${NO_WORD}+`)}`, 'iu'),
  )
  if (patterns.length === 0) return () => true
  return (message, fieldsJson) => patterns.every((pattern) => pattern.test(message) || pattern.test(fieldsJson))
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

/** Returns the prefix of each service's logger names, including the trailing dot. @param services separated by commas */
export function loggersOfServices(services: string): string[] {
  return services.split(',').map((service) => `Service.${service}.`)
}
