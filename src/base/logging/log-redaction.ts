import { messageOf, P2PError } from '../errors.ts'
import type { LogFields } from './log.ts'
import { REDACTED, redactSecrets } from '../secrets/redact-secrets.ts'

const TEXT_CHARACTERS_MAX = 8_192
const FIELDS_MAX = 64
const ITEMS_MAX = 100
const DEPTH_MAX = 5
const STACK_FRAMES_MAX = 20
/** Overall limits per log line. They keep the cost low even if a large object, such as a request or a connection, is logged. */
const VALUES_MAX = 2_000
const CHARACTERS_MAX = 65_536

/** URL prefix of P2P Core's own modules. */
const OWN_MODULES_URL = import.meta.url.replace(/(\/(?:dist|src)\/)(?!.*\/(?:dist|src)\/).*$/, '$1')

const SECRET_NAME =
  /pass(?:word|wd|phrase)|secret|token|authorization|cookie|credential|(?:private|api|recovery|join|master|plot|session|signing|encryption)_?-?key/i
/** Names that mention a secret but do not hold one: `tokenId`, `cookieCount`, `passwordFile`. */
const HARMLESS_NAME =
  /[_-](?:ids?|counts?|ms|names?|paths?|files?|kinds?|status)$|[a-z](?:Ids?|Counts?|Ms|Names?|Paths?|Files?|Kinds?|Status)$/

/** Characters that could be used to forge a log line: C0, DEL and C1 controls, line and paragraph separators, and bidirectional overrides. */
// oxlint-disable-next-line no-control-regex
const UNSAFE_CHARACTERS = /[\u0000-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069]/g

/** Escapes characters that could break or forge a log line, for example as `\n` or `\u001b`. */
export function escapeControls(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => {
    if (character === '\n') return '\\n'
    if (character === '\r') return '\\r'
    if (character === '\t') return '\\t'
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  })
}

/** Converts a message of any type to text. */
export function redactMessage(message: unknown): string {
  const safe = new Redactor().of(Error.isError(message) ? messageOf(message) : message)
  return escapeControls(typeof safe === 'string' ? safe : (JSON.stringify(safe) ?? 'undefined'))
}

/**
 * Converts fields to plain JSON. Redacts values with secret-looking names, serialises errors and limits sizes (64 fields per object, 100 items
 * per array, 5 levels). Replaces unreadable values with a placeholder. Never throws.
 * @param fields JavaScript callers may pass any value, such as an error
 */
export function redactFields(fields: LogFields): Record<string, unknown> {
  if (Error.isError(fields)) return redactFields({ error: fields })
  const safe = new Redactor().of(fields)
  return typeof safe === 'object' && safe !== null && !Array.isArray(safe)
    ? (safe as Record<string, unknown>)
    : { value: safe }
}

/** Redacts plain JSON like the fields of a log line, but shortens nothing. The caller limits its depth. */
export function redactJson(value: unknown): unknown {
  if (typeof value === 'string') return redactSecrets(value)
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(redactJson)

  return Object.fromEntries(
    Object.entries(value).map(([name, part]) => [
      redactSecrets(name),
      isSecret(name, part) ? REDACTED : redactJson(part),
    ]),
  )
}

function isSecret(name: string, value: unknown): boolean {
  const isRevealing = typeof value === 'string' || (typeof value === 'object' && value !== null)
  return isRevealing && SECRET_NAME.test(name) && !HARMLESS_NAME.test(name)
}

/** Makes a redacted deep clone of one value. */
class Redactor {
  /** Ancestors of the current object. */
  readonly #ancestors: object[] = []
  #valuesLeft = VALUES_MAX
  #charactersLeft = CHARACTERS_MAX

  of(value: unknown): unknown {
    if (--this.#valuesLeft < 0) return '[too much]'
    try {
      if (typeof value === 'object' && value !== null) return this.#object(value)
      if (typeof value === 'function') return '[function]'
      if (typeof value === 'string') return this.#text(value)
      const isJson = value === null || typeof value === 'boolean' || value === undefined || Number.isFinite(value)
      return isJson ? value : String(value as number | bigint | symbol)
    } catch {
      return '[unreadable]'
    }
  }

  /** Truncates the string and redacts secrets with a known format. */
  #text(text: string): string {
    const available = Math.min(TEXT_CHARACTERS_MAX, this.#charactersLeft)
    const cut = text.length > available ? `${text.slice(0, available)}…` : text
    this.#charactersLeft -= Math.min(text.length, available)
    return redactSecrets(cut)
  }

  #object(value: object): unknown {
    if (this.#ancestors.includes(value)) return '[circular]'
    if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`
    const isDeep = this.#ancestors.length >= DEPTH_MAX
    if (isDeep && !(value instanceof Error)) return '[too deep]'
    this.#ancestors.push(value)
    try {
      return value instanceof Error ? this.#error(value, isDeep) : this.#parts(value)
    } finally {
      this.#ancestors.pop()
    }
  }

  #parts(value: object): unknown {
    const { toJSON } = value as { toJSON?: unknown }
    if (typeof toJSON === 'function') return this.of(toJSON.call(value, ''))
    if (value instanceof Map) return this.#fields(Object.fromEntries(value))
    if (value instanceof Set) return this.#items([...value])
    if (Array.isArray(value)) return this.#items(value)
    const name = Object.getPrototypeOf(value)?.constructor?.name
    // Objects such as promises and regular expressions have no enumerable keys and would be logged as `{}`.
    if (name && name !== 'Object' && Object.keys(value).length === 0) return `[${name}]`
    return this.#fields(value)
  }

  #items(items: readonly unknown[]): unknown[] {
    const safe = items.slice(0, ITEMS_MAX).map((item) => this.of(item))
    return items.length > ITEMS_MAX ? [...safe, `[${items.length - ITEMS_MAX} more]`] : safe
  }

  #fields(value: object): object {
    const safe: Record<string, unknown> = Object.create(null)
    const names = Object.keys(value)
    for (const name of names.slice(0, FIELDS_MAX)) {
      const read = this.#field(value, name)
      safe[this.#text(name)] = isSecret(name, read) ? REDACTED : read
    }
    if (names.length > FIELDS_MAX) safe['…'] = `[${names.length - FIELDS_MAX} more]`
    return safe
  }

  /** Reads a field defensively, because a getter may throw. */
  #field(value: object, name: string): unknown {
    try {
      return this.of((value as Record<string, unknown>)[name])
    } catch {
      return '[unreadable]'
    }
  }

  /** A `P2PError` is logged without its stack trace. Any other error may be a bug, so its stack trace is kept. */
  #error(error: Error, isDeep: boolean): object {
    const safe: Record<string, unknown> = { name: this.#text(error.name), message: this.#text(error.message) }
    if ('code' in error && (typeof error.code === 'string' || typeof error.code === 'number')) safe.code = error.code
    if (error instanceof P2PError) {
      if (Object.keys(error.details).length > 0) safe.details = this.of(error.details)
    } else {
      safe.stack = this.#framesOf(error)
    }
    if (isDeep) return safe
    if (error.cause !== undefined) safe.cause = this.of(error.cause)
    if (error instanceof AggregateError) safe.errors = this.of(error.errors)
    return safe
  }

  /** Returns the stack frames. Omits the error message, which may contain secrets, and the P2P Core frames that called a service's method. */
  #framesOf(error: Error): string[] {
    if (typeof error.stack !== 'string') return []
    const lines = error.stack.slice(0, TEXT_CHARACTERS_MAX).split('\n')
    const frames = lines.filter((line) => line.startsWith('    at ')).slice(0, STACK_FRAMES_MAX)
    const end = frames.findLastIndex((frame) => !frame.includes('node:') && !frame.includes(OWN_MODULES_URL)) + 1
    return frames.slice(0, end || frames.length).map((frame) => this.#text(frame.trim()))
  }
}
