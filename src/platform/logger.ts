import { isLoggedError, loggedErrorText } from '../base/logging/log-error.ts'
import { escapeControls, redactFields, redactMessage } from '../base/logging/log-redaction.ts'
import type { LogEntry, LogFields, Logger, LogLevel } from '../base/logging/log.ts'
import { type Logger as Pino, pino } from 'pino'

/** Called synchronously and in order with every entry at or above the logger's level, so it must be fast. */
export type LogSink = (entry: LogEntry) => void

export interface LoggerOptions {
  /** Lowest level that is written. */
  level: LogLevel
  /** `text` is human-readable (see `formatLogText`). `json` writes one object per line: level, time (ISO), logger, msg, fields. */
  format: 'text' | 'json'
  /** Receives whole lines. @default standard output */
  destination?: { write(line: string): unknown }
  sinks?: readonly LogSink[]
}

// pino's level names are in lower case.
const LEVELS = { debug: 20, info: 30, warning: 40, error: 50, critical: 60 } as const
type Level = keyof typeof LEVELS
const ROOT_NAME = 'p2p'

const PLAIN_VALUE = /^[\w.:/@+[\]-]+$/

/**
 * The production logger, based on pino. Writes synchronously, so that the last line before a crash is not lost.
 * Secret-looking fields and secrets with a known format are redacted, control characters are escaped to prevent log forging, and sizes are
 * limited. Logging never throws: an unreadable field becomes a placeholder, a closed standard output is ignored, and a failing sink is
 * reported once. Lines logged by a sink are written but not passed to sinks, which prevents an infinite loop.
 */
export function createLogger(options: LoggerOptions): Logger {
  const writer = pino<Level>(
    {
      level: options.level.toLowerCase(),
      customLevels: LEVELS,
      useOnlyCustomLevels: true,
      base: null,
      timestamp: false,
      formatters: { level: (label) => ({ level: label.toUpperCase() }) },
    },
    new LogOutput(options),
  )
  return new PinoLogger(writer, ROOT_NAME)
}

class PinoLogger implements Logger {
  readonly #pino: Pino<Level>
  readonly #name: string

  constructor(writer: Pino<Level>, name: string) {
    this.#pino = writer
    this.#name = name
  }

  debug(message: string, fields?: LogFields, timeMs?: number): void {
    this.#write('debug', message, fields, timeMs)
  }

  info(message: string, fields?: LogFields, timeMs?: number): void {
    this.#write('info', message, fields, timeMs)
  }

  warning(message: string, fields?: LogFields, timeMs?: number): void {
    this.#write('warning', message, fields, timeMs)
  }

  error(message: string, fields?: LogFields, timeMs?: number): void {
    this.#write('error', message, fields, timeMs)
  }

  critical(message: string, fields?: LogFields, timeMs?: number): void {
    this.#write('critical', message, fields, timeMs)
  }

  child(name: string): Logger {
    return new PinoLogger(this.#pino, redactMessage(name))
  }

  #write(level: Level, message: string, fields?: LogFields, timeMs?: number): void {
    if (!this.#pino.isLevelEnabled(level)) return
    const time = new Date(timeMs ?? Date.now()).toISOString()
    const record = { time, logger: this.#name, ...(fields && { fields: redactFields(fields) }) }
    // The message is passed as the argument of `%s`, because pino would otherwise expand any format characters in it.
    this.#pino[level](record, '%s', redactMessage(message))
  }
}

/** Receives the JSON lines that pino writes, formats them and forwards them to the output and the sinks. */
class LogOutput {
  readonly #destination: { write(line: string): unknown }
  readonly #format: LoggerOptions['format']
  readonly #sinks: readonly LogSink[]
  readonly #failedSinks = new WeakSet<LogSink>()
  #isInSink = false

  constructor(options: LoggerOptions) {
    this.#destination = options.destination ?? standardOutput()
    this.#format = options.format
    this.#sinks = options.sinks ?? []
  }

  write(line: string): void {
    const entry = entryOf(line)
    // JSON.stringify leaves some control characters unescaped. They only occur inside strings, where escaping them is safe.
    const text = this.#format === 'json' ? escapeControls(line.trimEnd()) : formatLogText(entry)
    this.#send(`${text}\n`)
    this.#feedSinks(entry)
  }

  #send(line: string): void {
    try {
      this.#destination.write(line)
    } catch {
      // There is nowhere to log this failure, so ignore it.
    }
  }

  #feedSinks(entry: LogEntry): void {
    if (this.#isInSink) return
    this.#isInSink = true
    for (const sink of this.#sinks) {
      try {
        sink(entry)
      } catch (error) {
        this.#reportOnce(sink, error)
      }
    }
    this.#isInSink = false
  }

  #reportOnce(sink: LogSink, error: unknown): void {
    if (this.#failedSinks.has(sink)) return
    this.#failedSinks.add(sink)
    const report = { time: new Date().toISOString(), level: 'ERROR', logger: ROOT_NAME, msg: 'Log sink failed' }
    this.write(`${JSON.stringify({ ...report, fields: redactFields({ error }) })}\n`)
  }
}

function standardOutput(): LoggerOptions['destination'] & object {
  const output = pino.destination({ dest: 1, sync: true })
  // A closed pipe or a full disk must not crash the process.
  output.on('error', () => {})
  return output
}

function entryOf(line: string): LogEntry {
  const { time, level, logger, msg, fields } = JSON.parse(line) as Record<string, unknown>
  return {
    timeMs: Date.parse(time as string),
    level: level as LogLevel,
    logger: logger as string,
    message: msg as string,
    fields: (fields as LogEntry['fields'] | undefined) ?? {},
  }
}

/**
 * Formats an entry as a human-readable line in local time, without a trailing newline:
 * `12:34:56 | INFO | Gossip | Member joined nodeId=worker-1`.
 * The stack trace of an unexpected error follows on indented lines.
 */
function formatLogText(entry: LogEntry): string {
  const head = `${timeOfDay(entry.timeMs)} | ${entry.level.padEnd(8)} | ${entry.logger.padEnd(20)} | ${entry.message}`
  const fields = Object.entries(entry.fields).map(([name, value]) => ` ${escapeControls(name)}=${textOf(value)}`)
  return head + fields.join('') + stackOf(entry.fields.error)
}

function timeOfDay(timeMs: number): string {
  const time = new Date(timeMs)
  return [time.getHours(), time.getMinutes(), time.getSeconds()].map((n) => String(n).padStart(2, '0')).join(':')
}

function textOf(value: unknown): string {
  if (isLoggedError(value)) return textOf(loggedErrorText(value))
  if (typeof value === 'string' && PLAIN_VALUE.test(value)) return value
  return escapeControls(JSON.stringify(value) ?? 'undefined')
}

function stackOf(error: unknown): string {
  if (!isLoggedError(error) || !Array.isArray(error.stack)) return ''
  return error.stack.map((frame) => `\n    ${escapeControls(String(frame))}`).join('')
}
