import { CliError } from '../errors.ts'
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

/**
 * Parses an env file in UTF-8 or UTF-16.
 * @param file the file name for error messages
 * @throws {CliError} P2P_CLI_USAGE naming the line. Messages never quote the file, because any part of it may be a secret
 */
export function parseEnvFile(bytes: Uint8Array, file: string): FileVariable[] {
  const text = decode(bytes, file).replaceAll(/\r\n?/g, '\n')
  const variables: FileVariable[] = []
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
    const invalid = (reason: string): CliError => new CliError('P2P_CLI_USAGE', `${file}:${start}: ${reason}`)
    const name = take(ASSIGNMENT)?.[1]
    if (name === undefined) throw invalid('expected NAME=value. Put a value that spans several lines in quotes')
    if (!VARIABLE_NAME.test(name)) throw invalid(`the name ${VARIABLE_NAME_RULE}`)
    const quoted = take(QUOTED)
    const rest = quoted ? '' : (take(REST_OF_LINE)?.[0] ?? '')
    if (/^\s*["'`]/.test(rest)) throw invalid(`the value of ${name} has no closing quote`)
    if (/^\s*[\u201c\u201d\u2018\u2019\u201e]/.test(rest))
      throw invalid(`the value of ${name} starts with a curly quote. Use " or '`)
    if (!take(BLANK)) {
      throw invalid(`the value of ${name} has text after its closing quote. Check that its quotes are paired`)
    }
    const value = quoted ? unquote(quoted) : rest.replace(/\s#.*/s, '').trim()
    if (value.includes('\0')) throw invalid(`the value of ${name} contains a null character`)
    if (value.length > VARIABLE_CHARACTERS_MAX) {
      throw invalid(`the value of ${name} is longer than ${VARIABLE_CHARACTERS_MAX} characters`)
    }
    variables.push({ name, value, line: start })
  }
  return variables
}

/** Only double quotes have escape sequences. */
function unquote([, double, single, backtick]: RegExpExecArray): string {
  const unescaped = double?.replaceAll(/\\([nrt"\\$])/g, (_, character: string) => ESCAPES[character] ?? character)
  return unescaped ?? single ?? backtick ?? ''
}

/** Windows PowerShell writes UTF-16. Without a byte order mark, it is recognised by the zero byte of the first character. */
function decode(bytes: Uint8Array, file: string): string {
  const [first, second] = bytes
  const isLittle = (first === 0xff && second === 0xfe) || (first !== 0 && second === 0)
  const isBig = (first === 0xfe && second === 0xff) || first === 0
  try {
    return new TextDecoder(isLittle ? 'utf-16le' : isBig ? 'utf-16be' : 'utf-8', { fatal: true }).decode(bytes)
  } catch (error) {
    const message = `${file} is not UTF-8 or UTF-16 text, perhaps Windows-1252. Save it as UTF-8`
    throw new CliError('P2P_CLI_USAGE', message, {}, { cause: error })
  }
}
