/*
 * Catalogues are written for version 3 of the package `toml`, which accepts two kinds of invalid TOML. That version has published
 * vulnerabilities, so we correct those mistakes for our own parser instead.
 */
import { parse } from 'smol-toml'

const COMMENT = /#.*/
const LITERAL_STRING = /'{3}[^]*?'{3,5}|'[^'\n]*'/
const BASIC_STRING = /"{3}(?:\\[^]|[^\\])*?"{3,5}|"(?:\\.|[^"\\\n])*"/
/** These lists are empty by default, and TOML forbids adding `[[config.mounts]]` to one that is written out. */
const EMPTY_LIST = /^[ \t]*(?:mounts|domains)[ \t]*=[ \t]*\[[ \t]*\]/
/** Comments and strings are matched whole, so that nothing in them is mistaken for syntax. */
const TOKEN = new RegExp(
  [COMMENT, LITERAL_STRING, BASIC_STRING, EMPTY_LIST].map(({ source }) => source).join('|'),
  'gm',
)
/** A backslash, and the rest of its escape sequence if TOML 1.0 defines one. */
const ESCAPE = /\\([btnfr"\\]|u[\da-fA-F]{4}|U[\da-fA-F]{8}|[ \t]*\r?\n)?/g

/** Parses TOML in which an unknown escape such as `\$` stands for itself, and tables may extend an empty list. Errors keep their line numbers. */
export function parseLenientToml(text: string): unknown {
  try {
    return parse(text)
  } catch {
    return parse(text.replace(TOKEN, corrected))
  }
}

function corrected(token: string): string {
  if (EMPTY_LIST.test(token)) return ''
  if (!token.startsWith('"')) return token

  return token.replace(ESCAPE, (sequence: string, known?: string) => (known ? sequence : '\\\\'))
}
