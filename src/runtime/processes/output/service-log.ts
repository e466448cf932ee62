import type { LogLevel, Logger } from '../../../base/logging/log.ts'
import type { Clock } from '../../../base/time.ts'
import type { LogShare } from './log-budget.ts'
import { errorLines } from '../../../base/services/error-lines.ts'
import { NODE_NOTE } from '../../../base/services/node-note.ts'
import type { LogHint } from '../../../base/services/pages.ts'

/** Minimum interval between warnings about dropped lines. */
const REPORT_MS = 10_000
/** Each field is charged to the log budget as this many extra characters. */
const FIELD_CHARACTERS = 16
/** Maximum number of lines kept to explain an exit. */
const TAIL_LINES = 20
const TAIL_CHARACTERS = 500
/** Lines older than this are not used to explain an exit. */
const TAIL_MS = 10_000
/** A health check fails only after several attempts, so an older error may explain it. */
const RECENT_ERROR_MS = 60_000
/** Maximum number of different hints for one instance. */
const HINTS_MAX = 8

/** One of the last lines that an instance wrote. */
export interface LastLine {
  level: LogLevel
  text: string
  /** Whether the line includes the error's stack trace. */
  hasTrace?: boolean
}

/** Returns a hint for a warning or error. Each hint is logged once. */
export type Advice = (line: string) => string | undefined

const WRITE = {
  DEBUG: 'debug',
  INFO: 'info',
  WARNING: 'warning',
  ERROR: 'error',
  CRITICAL: 'critical',
} as const satisfies Record<LogLevel, keyof Logger>

/** Writes the log lines of one instance to the node's log. Lines that exceed the service's log budget are dropped and counted. */
export class ServiceLog {
  readonly hints: LogHint[] = []
  onHint: (() => void) | undefined
  /** The last line, however old. */
  lastText: string | undefined
  readonly #clock: Clock
  readonly #log: Logger
  readonly #share: LogShare
  readonly #advice = new Set<Advice>()
  readonly #listeners = new Set<(line: string) => void>()
  #dropped = 0
  readonly #warnings: (LastLine & { atMs: number })[] = []
  /**
   * Recent informational lines. They are stored separately from warnings and errors, so that a flood of informational lines cannot displace an
   * error.
   */
  readonly #information: (LastLine & { atMs: number })[] = []

  /** @param log logger of the service */
  constructor(clock: Clock, log: Logger, share: LogShare) {
    this.#clock = clock
    this.#log = log
    this.#share = share
  }

  adviseWith(advice: Advice): void {
    this.#advice.add(advice)
  }

  /** Passes on the text of each line. @returns a function that unsubscribes */
  onLine(listener: (line: string) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Recent informational lines, followed by recent warnings and errors. Each group is ordered oldest first. */
  get tail(): readonly LastLine[] {
    const sinceMs = this.#clock.nowMs() - TAIL_MS
    return [...this.#information, ...this.#warnings].filter(({ atMs }) => atMs >= sinceMs)
  }

  /** Returns the most telling of the recent errors, with its advice. */
  recentError(): string | undefined {
    const sinceMs = this.#clock.nowMs() - RECENT_ERROR_MS
    const texts = this.#warnings.filter(({ atMs }) => atMs >= sinceMs).map(({ text }) => text)
    const [error] = errorLines(texts)
    if (error === undefined) return undefined
    // Advice needs the whole paths, which the quote lacks.
    const line = texts.find((text) => errorLines([text])[0] === error) ?? error
    const advice = [...this.#advice].map((advise) => advise(line)).find(Boolean)
    return advice ? `${error} (${advice})` : error
  }

  /** @param held set for output that the shim has buffered. A backlog is limited by that buffer, so it does not count against the budget. */
  write(
    level: LogLevel,
    message: string,
    fields: Record<string, unknown>,
    held?: { atMs: number; isBacklog: boolean },
  ): void {
    const retained = level === 'DEBUG' || level === 'INFO' ? this.#information : this.#warnings
    retained.push({
      level,
      text: withCause(textWithError(message, fields), fields),
      hasTrace: hasStack(fields),
      atMs: this.#clock.nowMs(),
    })
    if (retained.length > TAIL_LINES) retained.shift()
    this.lastText = retained.at(-1)?.text ?? ''
    for (const listener of this.#listeners) listener(this.lastText)
    const isError = level === 'ERROR' || level === 'CRITICAL'
    if (held?.isBacklog || this.#share.take(lengthOf(message, fields), isError))
      this.#log[WRITE[level]](message, fields, held?.atMs)
    else this.#count()
    if (retained === this.#warnings) this.advise(this.lastText)
  }

  /** Logs the node's own warning about the instance. It is never quoted as the instance's output. */
  note(message: string, fields: Record<string, unknown> = {}): void {
    if (this.#share.take(lengthOf(message, fields), false)) this.#log.warning(message, { ...fields, ...NODE_NOTE })
    else this.#count()
  }

  /** Adds the hints for an error. Warnings and errors get them automatically. */
  advise(line: string): void {
    for (const advice of this.#advice) {
      if (this.hints.length >= HINTS_MAX) return
      const text = advice(line)
      if (text === undefined || this.hints.some((hint) => hint.advice === text)) continue
      this.hints.push({ line, advice: text })
      this.#log.warning(text, NODE_NOTE)
      this.onHint?.()
    }
  }

  #count(): void {
    this.#dropped++
    if (this.#dropped > 1) return
    this.#clock.after(REPORT_MS, () => {
      const lines = this.#dropped
      this.#dropped = 0
      this.#log.warning('Service is logging too fast; lines dropped', { lines })
    })
  }
}

function lengthOf(message: string, fields: Record<string, unknown>): number {
  let length = message.length
  for (const value of Object.values(fields)) length += FIELD_CHARACTERS + (typeof value === 'string' ? value.length : 0)
  return length
}

/** Appends the text of the attached error to the message, unless the message already contains that text. */
function textWithError(message: string, { error, err = error }: Record<string, unknown>): string {
  const found = typeof err === 'object' && err !== null && 'message' in err ? err.message : err
  const text = message.slice(0, TAIL_CHARACTERS)
  if (typeof found !== 'string' || found === '' || message.includes(found)) return text
  // Some errors make sense only with their name, such as `KeyError: 'DATABASE_URL'`.
  const name = typeof err === 'object' && err !== null && 'name' in err ? err.name : undefined
  const named = typeof name === 'string' && name !== 'Error' && !found.startsWith(name) ? `${name}: ` : ''
  return `${text}: ${named}${found.slice(0, TAIL_CHARACTERS)}`
}

/** A wrapper such as "Failed query" does not say what went wrong. */
function withCause(text: string, { error, err = error }: Record<string, unknown>): string {
  const message = (err as { cause?: { message?: unknown } } | undefined)?.cause?.message
  if (typeof message !== 'string' || text.includes(message)) return text
  return `${text.replace(/:\s*$/, '')}: ${message.slice(0, TAIL_CHARACTERS)}`
}

function hasStack({ error, err = error }: Record<string, unknown>): boolean {
  return typeof err === 'object' && err !== null && 'stack' in err
}
