/* The rules of a log search, which the nodes and the dashboard share. */

/** A word consists of letters, marks and digits in any writing system. */
const WORD = /[\p{L}\p{M}\p{N}\p{Co}]+/gu
const NO_WORD = '[^\\p{L}\\p{M}\\p{N}\\p{Co}]'
const TERMS_MAX = 16

/** The logger of a node's lines about its instances, such as their exits. Their field `instance` is `SERVICE#NUMBER`. */
export const SUPERVISION_LOGGER = 'Services'

/** Splits a search into terms, and those into words: `worker-1 fail` becomes [['worker', '1'], ['fail']]. */
export function termsOf(search: string): string[][] {
  return search
    .split(/\s+/)
    .map((term) => term.match(WORD) ?? [])
    .filter((words) => words.length > 0)
    .slice(0, TERMS_MAX)
}

/** Each term must occur anywhere in the message or the fields, with any punctuation between its words. A search without words matches every line. */
export function wordsMatcher(search: string | undefined): (message: string, fieldsJson: string) => boolean {
  const patterns = termsOf(search ?? '').map((words) => new RegExp(words.join(`${NO_WORD}+`), 'iu'))
  return (message, fieldsJson) => patterns.every((pattern) => pattern.test(message) || pattern.test(fieldsJson))
}

/** Returns the service in whose log a line belongs: the one that has written it, or whose instance it is about. */
export function serviceLogOf(logger: string, fields: () => Record<string, unknown> | undefined): string | undefined {
  if (logger !== SUPERVISION_LOGGER) return /^Service\.([^.]+)/.exec(logger)?.[1]

  const instance = fields()?.['instance']
  return typeof instance === 'string' ? /^([^#]+)#/.exec(instance)?.[1] : undefined
}
