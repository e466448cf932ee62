import { cutText } from '../../../base/text/cut-text.ts'

const CHARACTERS_MAX = 500
const OMITTED = '…'

/** PostgreSQL takes every character outside ASCII for a letter. */
const WORD = /^[a-z_\x80-\uffff][\w$\x80-\uffff]*/i
const BLANK = /^(?:[ \t\n\r\f\v]+|--[^\n\r]*)/
const STRING_START = /^(?:[benx]|u&)?'/i
/** Whether a backslash escapes a quote depends on the session's settings, so such a string has no certain end. */
const STRING = /^[^']*(?:'[^']*(?<!\\)')+(?!['\w\x80-\uffff])/
const DOLLAR_QUOTE = /^\$(?:[a-z_]\w*)?\$/i
const NUMBER = /^\.?\d(?:e[+-]\d|[\w.])*/i
/** A quoted name, a parameter, or one character of an operator or of punctuation. */
const SYNTAX = /^(?:"[^"]*"|\$\d+|[-+*/<>=~!@#%^&|`?()[\],.:;])/

/** In these statements, a bare word is a keyword or a name. In others, such as SET and NOTIFY, it can be a value. */
const SHOWN = new RegExp(
  String.raw`^[( ]*(?:SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|VALUES|TABLE|CALL|EXPLAIN|LOCK|TRUNCATE|VACUUM|ANALYZE|REINDEX|CLUSTER|REFRESH|` +
    String.raw`BEGIN|COMMIT|AUTOVACUUM|(?:CREATE|ALTER|DROP) (?:UNIQUE |MATERIALIZED )?(?:TABLE|INDEX|VIEW))\b`,
  'i',
)
const COMMAND =
  /^(?:COPY [\w."]+|(?:ALTER|COMMENT|COPY|CREATE|DECLARE|DO|DROP|EXECUTE|FETCH|GRANT|LISTEN|NOTIFY|PREPARE|RELEASE|ROLLBACK|SAVEPOINT|SET|SHOW)\b)/i

interface Token {
  length: number
  shown: string
}

/**
 * Returns SQL with `?` for each value, and without comments. It omits everything from the first token whose end is
 * uncertain, so the text may be truncated anywhere. It must be SQL that the server has parsed: after a syntax error,
 * a value can look like a name.
 */
export function redactQuery(sql: string): string {
  const statements: string[] = []
  let current = ''

  for (let rest = sql; rest !== ''; ) {
    const { length, shown } = nextToken(rest) ?? { length: rest.length, shown: OMITTED }
    rest = rest.slice(length)

    if (shown === ';') {
      statements.push(current)
      current = ''
    } else current += shown
  }

  const texts = [...statements, current].map((text) => text.replace(/\s+/g, ' ').trim()).filter(Boolean)
  return cutText(texts.map(withoutBareValues).join('; '), CHARACTERS_MAX)
}

function withoutBareValues(statement: string): string {
  if (SHOWN.test(statement)) return statement

  const [command] = COMMAND.exec(statement) ?? []
  if (command === undefined) return OMITTED
  return command === statement ? command : `${command} ${OMITTED}`
}

function nextToken(text: string): Token | undefined {
  if (text.startsWith('/*')) return blockComment(text)
  if (STRING_START.test(text)) return match(STRING, text, '?')

  const [tag] = DOLLAR_QUOTE.exec(text) ?? []
  if (tag !== undefined) {
    const end = text.indexOf(tag, tag.length)
    return end < 0 ? undefined : { length: end + tag.length, shown: '?' }
  }

  const word = match(WORD, text)
  if (word) return /^(?:true|false)$/i.test(word.shown) ? { ...word, shown: '?' } : word

  return match(BLANK, text, ' ') ?? match(NUMBER, text, '?') ?? match(SYNTAX, text)
}

function match(pattern: RegExp, text: string, replacement?: string): Token | undefined {
  const [found] = pattern.exec(text) ?? []
  return found === undefined ? undefined : { length: found.length, shown: replacement ?? found }
}

function blockComment(text: string): Token | undefined {
  let depth = 0
  for (const { 0: mark, index } of text.matchAll(/\/\*|\*\//g)) {
    depth += mark === '/*' ? 1 : -1
    if (depth === 0) return { length: index + mark.length, shown: ' ' }
  }
  return undefined
}
