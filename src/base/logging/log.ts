/** Levels of log lines, least severe first. */
export const LOG_LEVELS = ['DEBUG', 'INFO', 'WARNING', 'ERROR', 'CRITICAL'] as const
export type LogLevel = (typeof LOG_LEVELS)[number]

/** Structured fields attached to a message. Values must be representable as JSON. Put an Error under `error`. */
export type LogFields = Readonly<Record<string, unknown>>

/** One line of a node's log. Safe to display, store and send. */
export interface LogEntry {
  /** Unix milliseconds. */
  timeMs: number
  level: LogLevel
  /** Name of the logger, for example `Gossip`. */
  logger: string
  /** Limited in length, with control characters escaped and secrets replaced. */
  message: string
  /** Plain JSON, limited in size, with secrets replaced. */
  fields: Record<string, unknown>
}

/**
 * Writes a component's log lines. Keep each message short and constant, and put variable parts in `fields`, so that lines are searchable.
 * Never log secrets. `timeMs` is for a line that was written earlier, and defaults to now.
 */
export interface Logger {
  debug(message: string, fields?: LogFields, timeMs?: number): void
  info(message: string, fields?: LogFields, timeMs?: number): void
  warning(message: string, fields?: LogFields, timeMs?: number): void
  error(message: string, fields?: LogFields, timeMs?: number): void
  critical(message: string, fields?: LogFields, timeMs?: number): void
  /** A logger whose lines carry `name` as their logger name, for example `Gossip`. */
  child(name: string): Logger
}

/** A logger that discards everything, for tests and tools. */
export const silentLogger: Logger = {
  debug: () => {},
  info: () => {},
  warning: () => {},
  error: () => {},
  critical: () => {},
  child: () => silentLogger,
}
