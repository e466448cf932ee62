import { messageOf, P2PError, RpcError } from '../errors.ts'
import type { LogFields, Logger } from '../logging/log.ts'
import { redactFields, redactMessage } from '../logging/log-redaction.ts'
import { REDACTED } from './redact-secrets.ts'
import { formsOf, HEAD_CHARACTERS, MASKED_CHARACTERS_MIN, percentDecoded, type SecretForm } from './secret-forms.ts'

/** Number of updates whose values are remembered, in addition to the first values, which a program keeps in its environment. */
const UPDATES_MAX = 8
/** Levels of escaping that are undone. A URL in a JSON string has two. */
const ESCAPE_DEPTH = 2
/** A text of this length that ends in `…` was truncated before it reached the mask, possibly inside a value. */
const TRUNCATED_CHARACTERS_MIN = 1_024
const DEPTH_MAX = 32
/** Each character shifts the rolling hash, so that only the last {@link MASKED_CHARACTERS_MIN} characters count. */
const HASH_SHIFT = 5
const HASH_BITS = 2 ** (HASH_SHIFT * MASKED_CHARACTERS_MIN) - 1
const REST_OF_WORD = /[^\s\0"'\\]*/y

const CONTROLS: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t' }

/** Languages differ in which characters they escape, so the text is decoded instead of listing every variant of a value. */
const ESCAPES = [
  {
    mark: '\\',
    pattern: /\\(?:u[\da-fA-F]{4}|x[\da-fA-F]{2}|["'\\/bfnrt])/g,
    decode: (escape: string): string =>
      escape.length > 2
        ? String.fromCharCode(Number.parseInt(escape.slice(2), 16))
        : (CONTROLS[escape.slice(1)] ?? escape.slice(1)),
  },
  { mark: '%', pattern: /%[0-7][\da-f]|%[c-f][\da-f](?:%[89ab][\da-f]){1,3}/gi, decode: percentDecoded },
] as const

type Range = readonly [start: number, end: number]

/** Replaces known secret values in text. The cost depends on the length of the text, not on the number of secrets. */
export class SecretMask {
  #first: readonly string[]
  readonly #updates: (readonly string[])[] = []
  /** Forms by the hash of their first characters. */
  #forms = new Map<number, SecretForm[]>()

  constructor(values: readonly string[]) {
    this.#first = values
    this.#index()
  }

  /** Masks more values that a program has in its environment. */
  keep(values: readonly string[]): void {
    const added = values.filter((value) => !this.#first.includes(value))
    if (added.length === 0) return

    this.#first = [...this.#first, ...added]
    this.#index()
  }

  /** Masks new values as well as the previous ones. */
  add(values: readonly string[]): void {
    const last = this.#updates.at(-1) ?? this.#first
    if (values.every((value) => last.includes(value))) return
    this.#updates.push(values)
    if (this.#updates.length > UPDATES_MAX) this.#updates.shift()
    this.#index()
  }

  text(text: string): string {
    if (this.#forms.size === 0) return text
    const ranges = this.#find(text, ESCAPE_DEPTH)
    if (text.length >= TRUNCATED_CHARACTERS_MIN && text.endsWith('…'))
      ranges.push([text.length - 1 - HEAD_CHARACTERS, text.length - 1])
    let maskingLogger = ''
    let from = 0
    for (const [start, end] of ranges.sort(([a], [b]) => a - b)) {
      if (start >= from) maskingLogger += text.slice(from, start) + REDACTED
      from = Math.max(from, end)
    }
    return maskingLogger + text.slice(from)
  }

  /** Masks the names and values of plain JSON. */
  fields<T extends LogFields>(fields: T): T {
    return this.#forms.size === 0 ? fields : (this.#json(fields, 0) as T)
  }

  /** Returns the error itself if it reveals nothing, and otherwise a masked clone with the same code. */
  error(error: P2PError): P2PError
  error(error: unknown): unknown
  error(error: unknown): unknown {
    if (this.#forms.size === 0) return error
    const original = messageOf(error)
    const message = this.text(original)
    if (!(error instanceof P2PError)) return message === original ? error : new Error(message)
    const details = this.fields(error.details)
    const isSame = message === original && JSON.stringify(details) === JSON.stringify(error.details)
    return isSame ? error : new RpcError(error.code, message, details)
  }

  /** Wraps a logger that receives arbitrary values, such as errors. */
  logger(log: Logger): Logger {
    const maskingLogger = (level: Exclude<keyof Logger, 'child'>) => (message: string, fields?: LogFields) => {
      if (this.#forms.size === 0) log[level](message, fields)
      else log[level](this.text(redactMessage(message)), fields && this.fields(redactFields(fields)))
    }
    return {
      debug: maskingLogger('debug'),
      info: maskingLogger('info'),
      warning: maskingLogger('warning'),
      error: maskingLogger('error'),
      critical: maskingLogger('critical'),
      child: (name) => this.logger(log.child(name)),
    }
  }

  /** Whether the text ends with the start of a value, whose rest may still arrive. */
  endsInsideValue(text: string): boolean {
    return [...this.#forms.values()].flat().some(({ text: form }) => {
      const first = form.charAt(0)
      let start = text.indexOf(first, text.length - form.length + 1)
      while (start !== -1 && !form.startsWith(text.slice(start))) start = text.indexOf(first, start + 1)
      return start !== -1
    })
  }

  #index(): void {
    const values = new Set([...this.#first, ...this.#updates.flat()])
    const forms = new Map([...values].flatMap(formsOf).map((form) => [form.text, form]))
    this.#forms = Map.groupBy(forms.values(), ({ text }) => {
      let hash = 0
      for (let index = 0; index < MASKED_CHARACTERS_MIN; index++) hash = rollHash(hash, text.charCodeAt(index))
      return hash
    })
  }

  #json(value: unknown, depth: number): unknown {
    if (typeof value === 'string') return this.text(value)
    if (typeof value === 'number') return this.text(String(value)) === String(value) ? value : REDACTED
    if (typeof value !== 'object' || value === null) return value
    if (depth > DEPTH_MAX) return '[too deep]'
    if (Array.isArray(value)) return value.map((item) => this.#json(item, depth + 1))
    return Object.fromEntries(
      Object.entries(value).map(([name, part]) => [this.text(name), this.#json(part, depth + 1)]),
    )
  }

  #find(text: string, escapeDepth: number): Range[] {
    const ranges = this.#findLiteral(text)
    if (escapeDepth === 0) return ranges
    for (const escapes of ESCAPES) {
      const decoded = text.includes(escapes.mark) ? text.replace(escapes.pattern, escapes.decode) : text
      const found = decoded === text ? [] : this.#find(decoded, escapeDepth - 1)
      if (found.length === 0) continue
      const offsets = offsetsBeforeDecoding(text, escapes)
      for (const [start, end] of found) ranges.push([offsets[start] as number, offsets[end] as number])
    }
    return ranges
  }

  #findLiteral(text: string): Range[] {
    const ranges: Range[] = []
    let hash = 0
    let wordEnd = 0
    for (let index = 0; index < text.length; index++) {
      hash = rollHash(hash, text.charCodeAt(index))
      const candidates = this.#forms.get(hash)
      if (!candidates) continue
      const start = index + 1 - MASKED_CHARACTERS_MIN
      for (const form of candidates) {
        if (start < 0 || !text.startsWith(form.head, start)) continue
        if (text.startsWith(form.text, start)) {
          ranges.push([start, start + form.text.length])
          continue
        }
        // Mask the whole word, not just the part that matches. Otherwise someone who can both write to the log and read it could guess a value
        // one character at a time.
        if (wordEnd < start + form.head.length) {
          REST_OF_WORD.lastIndex = start + form.head.length
          REST_OF_WORD.test(text)
          wordEnd = REST_OF_WORD.lastIndex
        }
        ranges.push([start, wordEnd])
      }
    }
    return ranges
  }
}

function rollHash(hash: number, code: number): number {
  return ((hash << HASH_SHIFT) ^ code) & HASH_BITS
}

/** Returns, for each position in the decoded text and for its end, the position in the original text. */
function offsetsBeforeDecoding(text: string, { pattern, decode }: (typeof ESCAPES)[number]): number[] {
  const offsets: number[] = []
  let from = 0
  for (const { 0: escape, index } of text.matchAll(pattern)) {
    while (from < index) offsets.push(from++)
    for (let count = decode(escape).length; count > 0; count--) offsets.push(index)
    from += escape.length
  }
  while (from <= text.length) offsets.push(from++)
  return offsets
}
