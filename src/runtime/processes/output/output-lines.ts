import type { Readable } from 'node:stream'
import { stripVTControlCharacters } from 'node:util'
import { decoderFor } from '../../../base/text/text-encoding.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { parseExactJson } from '../../../base/json/exact-number.ts'
import type { LogEntry, LogLevel } from '../../../base/logging/log.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import type { SecretMask } from '../../../base/secrets/secret-mask.ts'
import { levelFromCode, levelFromName, levelOfText } from './line-level.ts'
import { continuesTrace, mayStartTrace, parseTrace } from './stack-trace.ts'

/** Maximum length of a line that is parsed as JSON. Parsing a longer line would block the event loop. */
const LINE_CHARACTERS_MAX = 64 * 1024
/** Maximum length of a log message. The node's log then truncates each message to half of this length. */
const MESSAGE_CHARACTERS_MAX = 16_384
/** Maximum number of bytes read per window. Beyond that, reading pauses until the next window. */
const WINDOW_BYTES_MAX = 1024 * 1024
const WINDOW_MS = 100
/** How long a line is held back in case a stack trace follows. */
const TRACE_WAIT_MS = 100
/** A line without a trailing newline, such as a final `Ready.`, is logged once there has been no output for this long. */
const PAUSE_MS = 1_000
/** A timer detects pauses in the output. If that timer fires this late, the node is busy and may simply not have read the pending output yet. */
const LATE_MS = 50
/**
 * Programs that buffer their output write it in multiples of this size. A chunk of such a size therefore probably ends in the middle of a
 * line.
 */
const BUFFER_BYTES = 4_096
const NEWLINE = 0x0a

/** One log entry from a program's output: a single line or a stack trace. */
export type OutputLine = Pick<LogEntry, 'level' | 'message' | 'fields'>

interface ReadLinesOptions {
  clock: Clock
  /** Default level for lines that do not specify one. */
  level: LogLevel
  onLine: (line: OutputLine) => void
  /** Applied to each line before it is parsed or truncated. */
  mask?: SecretMask | undefined
  /** While this returns true, reading also pauses when the node is slow. The last output of a program that has exited must not wait. */
  isRunning?: () => boolean
  /** Receives the number of bytes whose lines have all been passed to `onLine`. */
  onLogged?: (bytes: number) => void
}

/**
 * Splits a program's stdout or stderr into lines, and joins the lines of a stack trace. Throttles a program that writes continuously, and
 * truncates long lines.
 */
export function readLines(stream: Readable, options: ReadLinesOptions): void {
  const { clock, level, onLine, mask, isRunning, onLogged } = options
  let decoder: ReturnType<typeof decoderFor> | undefined
  let line = ''
  let pause: Timer | undefined
  /**
   * Whether the start of the current line has already been logged. If so, the rest is held until the newline, so that progress dots are not
   * logged one per line.
   */
  let hasStarted = false
  let windowBytes = 0
  /** Time spent on the lines of this window. Many short lines are slow long before they reach the byte limit. */
  let busyMs = 0
  let window: Timer | undefined
  /** Lines of the current log record. The next line may belong to the same record. */
  let record: string[] = []
  /** Level specified by the record's first line. */
  let recordLevel: LogLevel | undefined
  let recordEnd: Timer | undefined
  /** Byte offsets: of the end of what has been read, and of the starts of the current line and record. */
  const offsets = { end: 0, line: 0, record: 0 }
  const reportLogged = (): void =>
    onLogged?.(record.length > 0 ? offsets.record : line === '' ? offsets.end : offsets.line)
  const add = (text: string): void => {
    line += text
    if (line.length > LINE_CHARACTERS_MAX) line = visibleText(line).slice(0, LINE_CHARACTERS_MAX)
  }
  const endRecord = (): void => {
    const ended = record
    record = []
    if (ended.length > 0) for (const found of parseRecord(ended, recordLevel, level)) onLine(found)
  }
  const end = (): void => {
    const visible = visibleText(line)
    const complete = mask?.text(visible) ?? visible
    line = ''
    if (complete.trim() === '') return
    if (!continuesTrace(record, complete, SERIOUS.has(recordLevel))) endRecord()
    if (record.length === 0) {
      recordLevel = complete.startsWith('{') ? undefined : levelOfText(complete)
      offsets.record = offsets.line
    }
    record.push(complete)
    if (record.length === 1 && !SERIOUS.has(recordLevel) && !mayStartTrace(complete)) endRecord()
  }
  const take = (chunk: Buffer): void => {
    decoder ??= decoderFor(chunk)
    // A terminal does not show null characters. Between the letters of a secret, as in UTF-16, they would hide it from the mask.
    const text = decoder.decode(chunk, { stream: true }).replaceAll('\0', '')
    let from = 0
    let fromByte = 0
    for (let to = text.indexOf('\n'); to !== -1; to = text.indexOf('\n', from)) {
      add(text.slice(from, to))
      end()
      hasStarted = false
      from = to + 1
      if (!onLogged) continue
      fromByte = chunk.indexOf(NEWLINE, fromByte) + 1
      offsets.line = offsets.end + fromByte
    }
    add(text.slice(from))
    offsets.end += chunk.length
    reportLogged()
  }
  const flushPartialLine = (): void => {
    // A line with a carriage return is probably a progress bar, so wait until it is complete.
    if (hasStarted || line.includes('\r')) return
    // Neither half of a secret would be recognised.
    if (mask?.endsInsideValue(line)) return
    hasStarted = true
    end()
    offsets.line = offsets.end
    flushRecord()
  }
  const flushRecord = (): void => {
    endRecord()
    reportLogged()
  }
  stream.on('data', (chunk: Buffer) => {
    const startedMs = clock.nowMs()
    take(chunk)
    busyMs += clock.nowMs() - startedMs
    pause?.cancel()
    const isNoPause = line === '' || hasStarted || chunk.length % BUFFER_BYTES === 0
    pause = isNoPause ? undefined : afterSilence(clock, PAUSE_MS, flushPartialLine)
    recordEnd?.cancel()
    recordEnd = record.length === 0 ? undefined : afterSilence(clock, TRACE_WAIT_MS, flushRecord)
    windowBytes += chunk.length
    window ??= clock.after(WINDOW_MS, () => {
      window = undefined
      windowBytes = 0
      busyMs = 0
      stream.resume()
    })
    if (windowBytes > WINDOW_BYTES_MAX || (busyMs > WINDOW_MS && isRunning?.())) stream.pause()
  })
  stream.once('close', () => {
    window?.cancel()
    recordEnd?.cancel()
    pause?.cancel()
    add(decoder?.decode() ?? '')
    end()
    flushRecord()
  })
  // The pipe may break when the program exits.
  stream.on('error', () => {})
}

/** Calls `fn` after a period of silence. Waits again if the timer fires too late to be sure that there was no output. */
function afterSilence(clock: Clock, silenceMs: number, fn: () => void): Timer {
  const dueMs = clock.nowMs() + silenceMs
  let timer = clock.after(silenceMs, () => {
    if (clock.nowMs() > dueMs + LATE_MS) timer = afterSilence(clock, silenceMs, fn)
    else fn()
  })
  return { cancel: () => timer.cancel() }
}

const SERIOUS: ReadonlySet<LogLevel | undefined> = new Set(['WARNING', 'ERROR', 'CRITICAL'])

/** Returns the line as a terminal would show it, without colours and with only the final state of a progress bar. */
function visibleText(text: string): string {
  const line = text.endsWith('\r') ? text.slice(0, -1) : text
  const last = line.slice(line.lastIndexOf('\r') + 1).trimEnd()
  return last.includes('\u001b') ? stripVTControlCharacters(last) : last
}

/** @param named level specified by the first line */
function parseRecord(lines: readonly string[], named: LogLevel | undefined, level: LogLevel): OutputLine[] {
  if (lines.length === 1) return [parseLine(lines[0] as string, named ?? level)]
  const trace = parseTrace(lines)
  if (!trace) return lines.map((line) => parseLine(line, levelOfText(line) ?? level))
  const { headline, error } = trace
  const message = cutText(headline, MESSAGE_CHARACTERS_MAX)
  return [{ level: named ?? 'ERROR', message, fields: { error } }]
}

/** Finds the level in a JSON line that is too long to parse. Loggers write it near the start. */
const FIRST_LEVEL = /"(?:level|severity|levelname|log\.level|@l)"\s*:\s*"?(\w{1,16})/i
const HEAD_CHARACTERS = 1_024

/** Field names used by different loggers, in lower case and in order of preference. structlog uses `event` for the message. */
const LEVEL_FIELDS = ['level', 'severity', 'levelname', 'log.level', 'loglevel', 'lvl', '@l'] as const
const MESSAGE_FIELDS = ['message', 'msg', 'event', '@m', '@mt'] as const
/** These fields are dropped, because the log adds its own timestamp. */
const TIME_FIELDS: ReadonlySet<string> = new Set(['time', 'timestamp', '@timestamp', 'ts', '@t', 'asctime'])

/** Extracts the level and fields from a JSON line. Any other line becomes a plain message. */
function parseLine(text: string, level: LogLevel): OutputLine {
  const plain = { level, message: cutText(text, MESSAGE_CHARACTERS_MAX), fields: {} }
  if (!text.startsWith('{')) return plain
  if (text.length >= LINE_CHARACTERS_MAX) {
    return { ...plain, level: levelFromName(FIRST_LEVEL.exec(text.slice(0, HEAD_CHARACTERS))?.[1]) ?? level }
  }
  if (!text.endsWith('}')) return plain
  let value: Record<string, unknown>
  try {
    value = parseExactJson(text, (written) => written) as Record<string, unknown>
  } catch {
    return plain
  }
  const names = new Map(Object.keys(value).map((name) => [name.toLowerCase(), name]))
  const memberOf = (members: readonly string[], isNeeded: (found: unknown) => boolean): string | undefined =>
    members.map((member) => names.get(member)).find((name) => name !== undefined && isNeeded(value[name]))
  const levelMember = memberOf(LEVEL_FIELDS, (found) => levelFromName(found) !== undefined)
  const own =
    levelFromName(levelMember === undefined ? undefined : value[levelMember]) ??
    nestedLevel(value) ??
    levelFromCode(value['s']) ??
    level
  const messageMember = memberOf(MESSAGE_FIELDS, (found) => typeof found === 'string')
  if (messageMember === undefined) return { ...plain, level: own }
  const others = Object.entries(value).filter(
    ([name]) =>
      name !== messageMember && name !== levelMember && name !== 'level' && !TIME_FIELDS.has(name.toLowerCase()),
  )
  return {
    level: own,
    message: cutText(value[messageMember] as string, MESSAGE_CHARACTERS_MAX),
    fields: Object.fromEntries(others),
  }
}

/** Elastic Common Schema may also write `log.level` as a nested object. */
function nestedLevel({ log }: Record<string, unknown>): LogLevel | undefined {
  return typeof log === 'object' && log !== null && 'level' in log ? levelFromName(log.level) : undefined
}
