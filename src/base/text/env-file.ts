import { CliError, messageOf } from '../errors.ts'
import { decodeText } from './text-encoding.ts'
import { VARIABLE_CHARACTERS_MAX, VARIABLE_NAME, VARIABLE_NAME_RULE } from './variables.ts'

/*
 * `util.parseEnv` is not used, because it loses data silently: it skips malformed lines, lets an unclosed quote swallow the following
 * variables, and cuts `a#b` and `"a\"b"` short. The syntax is that of Docker Compose, without interpolation.
 */

export const ENV_FILE_BYTES_MAX = 1_024 * 1_024
const BLANK = /[^\S\n]*(?:#[^\n]*)?(?:\n|$)/y
const ASSIGNMENT = /[^\S\n]*(?:export[ \t]+)?([^\s=]*)[ \t]*=/y
const QUOTED = /[ \t]*(?:"((?:[^"\\]|\\[^])*)"|'([^']*)'|`([^`]*)`)/y
const REST_OF_LINE = /[^\n]*/y
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' }

export interface FileVariable {
  name: string
  value: string
  line: number
}

type Entry = FileVariable & { fault: string | undefined }

/**
 * @param file the file name for error messages
 * @throws {CliError} P2P_CLI_USAGE naming the line. Messages never quote the file, because any part of it may be a secret
 */
export function parseEnvFile(bytes: Uint8Array, file: string): FileVariable[] {
  let text: string
  try {
    text = decodeText(bytes).replaceAll('\r\n', '\n')
  } catch (cause) {
    throw new CliError('P2P_CLI_USAGE', `${file}: ${messageOf(cause)}`, {}, { cause })
  }

  return entriesOf(text).map(({ fault, ...variable }) => {
    if (fault === undefined) return variable
    throw new CliError('P2P_CLI_USAGE', `${file}:${variable.line}: ${fault}`)
  })
}

/** Reads an env file that is meant for another program, which may accept what {@link parseEnvFile} refuses. Lines end in a line feed. */
export function envValuesIn(text: string): Record<string, string> {
  const entries = entriesOf(text).filter(({ name }) => /^[\w.-]+$/.test(name))
  return Object.fromEntries(entries.map(({ name, value }) => [name, value]))
}

function entriesOf(text: string): Entry[] {
  const entries: Entry[] = []
  let at = 0
  let line = 1
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at
    const match = pattern.exec(text)
    at += match?.[0].length ?? 0
    line += (match?.[0].split('\n').length ?? 1) - 1
    return match
  }

  while (at < text.length) {
    if (take(BLANK)) continue
    const start = line
    const name = take(ASSIGNMENT)?.[1]
    const quoted = name !== undefined && take(QUOTED)
    const rest = (take(REST_OF_LINE)?.[0] ?? '').replace(quoted ? /#.*/s : /\s#.*/s, '').trim()
    const value = quoted ? unquote(quoted) : rest
    entries.push({ name: name ?? '', value, line: start, fault: faultOf(name, value, rest, Boolean(quoted)) })
  }
  return entries
}

/** @param rest the text after the closing quote, or the whole of an unquoted value */
function faultOf(name: string | undefined, value: string, rest: string, isQuoted: boolean): string | undefined {
  if (name === undefined) return 'expected NAME=value. Put a value that spans several lines in quotes'
  if (!VARIABLE_NAME.test(name)) return `the name ${VARIABLE_NAME_RULE}`

  const subject = `the value of ${name}`
  if (isQuoted && rest !== '') return `${subject} has text after its closing quote. Check that its quotes are paired`
  if (/^["'`]/.test(rest)) return `${subject} has no closing quote`
  if (/^[\u201c\u201d\u2018\u2019\u201e]/.test(rest)) return `${subject} starts with a curly quote. Use " or '`
  if (value.includes('\0')) return `${subject} contains a null character`
  if (value.length > VARIABLE_CHARACTERS_MAX) return `${subject} is longer than ${VARIABLE_CHARACTERS_MAX} characters`
  return undefined
}

/** Only double quotes have escape sequences. */
function unquote([, double, single, backtick]: RegExpExecArray): string {
  const unescaped = double?.replaceAll(/\\([nrt"\\$])/g, (_, character: string) => ESCAPES[character] ?? character)
  return unescaped ?? single ?? backtick ?? ''
}
