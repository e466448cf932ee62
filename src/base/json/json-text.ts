import { parseExactJson } from './exact-number.ts'

const TOKEN =
  // oxlint-disable-next-line no-control-regex -- JSON forbids exactly these characters in strings
  /[ \t\r\n]+|"(?:[^"\\\x00-\x1f]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*"|(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.])|[{}[\],:]/y

/** The message for two values without a comma between them. */
export const MISSING_COMMA = 'missing comma before this'

/** The first syntax error of a text, and how to fix it. */
export interface JsonSyntaxError {
  offset: number
  message: string
}

/**
 * Parses hand-written JSON without rounding numbers.
 * @param file name shown in errors
 * @throws {Error} with the message `file:line:column: problem`
 */
export function parseJsonText(text: string, file: string): unknown {
  try {
    return parseExactJson(text)
  } catch (error) {
    const syntaxError = describeJsonError(text)
    const message = syntaxError === undefined ? ` ${(error as Error).message}` : syntaxError
    throw new Error(`${file}:${message}`, { cause: error })
  }
}

/** The first syntax error as `line:column: message`; undefined for valid JSON. */
export function describeJsonError(text: string): string | undefined {
  const syntaxError = findJsonError(text)
  return syntaxError && `${positionOf(text, syntaxError.offset)}: ${syntaxError.message}`
}

/** Finds the first syntax error; undefined for valid JSON. */
export function findJsonError(text: string): JsonSyntaxError | undefined {
  const checker = new SyntaxChecker(text)
  for (let offset = 0; offset < text.length; ) {
    TOKEN.lastIndex = offset
    const token = TOKEN.exec(text)?.[0]
    if (token === undefined) return badToken(text, offset)
    const syntaxError = token.trim() === '' ? undefined : checker.take(token, offset)
    if (syntaxError) return syntaxError
    offset += token.length
  }
  return checker.finish()
}

/** Checks JSON syntax token by token. */
class SyntaxChecker {
  readonly #text: string
  /** Offsets of the currently open brackets. */
  readonly #open: number[] = []
  #expected: 'value' | 'key' | 'colon' | 'comma' = 'value'
  #last = { token: '', offset: 0 }
  /**
   * Offset of an opening bracket that is probably unclosed. Its matching closing bracket has less indentation, and so was probably meant to
   * close an outer bracket.
   */
  #suspect: number | undefined

  constructor(text: string) {
    this.#text = text
  }

  take(token: string, offset: number): JsonSyntaxError | undefined {
    const syntaxError = this.#step(token, offset)
    this.#last = { token, offset }
    return syntaxError
  }

  finish(): JsonSyntaxError | undefined {
    if (this.#last.token === '') return { offset: 0, message: 'the file is empty' }
    const open = this.#open.at(-1)
    return open === undefined ? undefined : this.#unclosed(this.#suspect ?? open)
  }

  #step(token: string, offset: number): JsonSyntaxError | undefined {
    const here = (message: string): JsonSyntaxError => ({ offset, message })
    const open = this.#open.at(-1)
    const isInObject = open !== undefined && this.#text[open] === '{'
    if (open === undefined && this.#expected === 'comma') {
      return here('unexpected text after the end of the JSON; remove it, or remove an extra closing bracket before it')
    }
    if (this.#expected === 'colon') {
      this.#expected = 'value'
      return token === ':' ? undefined : here('missing colon before this')
    }
    if (/^[}\],:]$/.test(token) && (this.#last.token === ':' || open === undefined))
      return here('missing value before this')
    if (token === '}' || token === ']') return this.#close(token, offset, open as number)
    if (token === ':') {
      if (isInObject)
        return here(
          this.#expected === 'key'
            ? 'missing key before this'
            : 'unexpected colon; a comma or a { may be missing before it',
        )
      const { message } = this.#unclosed(open as number)
      return {
        offset: open as number,
        message: `${message} before the key at ${positionOf(this.#text, this.#last.offset)}, or put that key in { }`,
      }
    }
    if (token === ',') {
      if (this.#expected !== 'comma') return here('extra comma; remove it')
      this.#expected = isInObject ? 'key' : 'value'
      return undefined
    }
    if (this.#expected === 'comma') return here(MISSING_COMMA)
    if (this.#expected === 'key') {
      this.#expected = 'colon'
      return token.startsWith('"') ? undefined : here('expected a key in double quotes; a } may be missing before this')
    }
    if (token === '{' || token === '[') this.#open.push(offset)
    this.#expected = token === '{' ? 'key' : token === '[' ? 'value' : 'comma'
    return undefined
  }

  #close(token: string, offset: number, open: number): JsonSyntaxError | undefined {
    const text = this.#text
    if (this.#last.token === ',') return { offset: this.#last.offset, message: 'extra comma; remove it' }
    const closer = closerOf(text[open])
    if (token !== closer) {
      const opened = this.#suspect ?? open
      return {
        offset,
        message: `the ${text[opened]} at ${positionOf(text, opened)} is not closed; add ${closerOf(text[opened])} before this`,
      }
    }
    const lineStart = text.lastIndexOf('\n', offset) + 1
    if (lineStart > open && indentAt(text, offset) < indentAt(text, open)) this.#suspect ??= open
    this.#open.pop()
    this.#expected = 'comma'
    return undefined
  }

  #unclosed(offset: number): JsonSyntaxError {
    return { offset, message: `this ${this.#text[offset]} is not closed; add ${closerOf(this.#text[offset])}` }
  }
}

function closerOf(bracket: string | undefined): string {
  return bracket === '{' ? '}' : ']'
}

/** Indentation of the line that holds the offset. */
function indentAt(text: string, offset: number): number {
  return text.slice(text.lastIndexOf('\n', offset) + 1, offset + 1).search(/\S/)
}

function positionOf(text: string, offset: number): string {
  const before = text.slice(0, offset).split('\n')
  return `${before.length}:${(before.at(-1) ?? '').length + 1}`
}

function badToken(text: string, offset: number): JsonSyntaxError {
  const rest = text.slice(offset)
  const here = (message: string): JsonSyntaxError => ({ offset, message })
  if (/^(\/\/|\/\*|#)/.test(rest)) return here('JSON does not allow comments; remove this comment')
  if (/^['`\u201c\u201d\u201e\u2018\u2019]/.test(rest)) return here('strings must use double quotes')
  if (rest.startsWith('"')) {
    const valid = /^"(?:[^"\\\t\r\n]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*/.exec(rest)?.[0].length ?? 0
    if (rest[valid] === '\\') return { offset: offset + valid, message: 'invalid escape; write a backslash as \\\\' }
    if (rest[valid] === '\t')
      return { offset: offset + valid, message: 'strings cannot contain a literal tab; write \\t instead' }
    return here('unterminated string; add a closing quote on this line')
  }
  const [part = ''] = /^(?:-?[\w$][\w$.-]*|.)/su.exec(rest) ?? []
  if (/^(True|False|None|TRUE|FALSE|NULL)$/.test(part)) return here(`write true, false or null instead of ${part}`)
  return here(/[\w$]/.test(part) ? `put ${part} in double quotes` : `unexpected character ${JSON.stringify(part)}`)
}
