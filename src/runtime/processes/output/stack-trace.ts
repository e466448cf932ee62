import { isMinifiedSource, NODE_PLACE, plainLines } from '../../../base/services/error-lines.ts'
import { mayContinue, PYDANTIC_HEADING, pythonCauseIndex, wholeMessage } from '../../../base/services/error-message.ts'
import { continuesGoPanic, startsGoPanic, withPanicFirst } from './go-trace.ts'
import { continuesJavaMessage, isJavaTrace, JAVA_LINES_MAX, withFewerFrames } from './java-trace.ts'

/** An error with its stack, in the log's error format. */
export interface TracedError {
  name: string
  message: string
  stack: string[]
  cause?: { name: string; message: string }
}

/** Maximum number of lines in one stack trace. The log shows no more than this. */
const LINES_MAX = 100
/**
 * When Node.js crashes, it prints the source location, the source line, a caret and the error message, followed by the stack frames. This is
 * the maximum number of lines between the location and the first frame.
 */
const CRASH_HEAD_LINES_MAX = 24

/** Matches lines that can only be the continuation of a stack trace in Java, JavaScript, .NET, Python, Ruby or Go. */
const FRAME =
  /^\s+(?:at |File ".*", line \d+|from \S+:\d+|\.\.\. \d+ (?:more|common frames))|^\t\S+\.go:\d+|^Caused by: |^\s*Suppressed: /
const PYTHON = /^(?:Traceback \(most recent call last\):|\s*[+|] Exception Group Traceback)/
const RUST = /^thread '.*' (?:\(\d+\) )?panicked at /
const CARET = /^\s*\^+\s*$/
/** Matches unindented lines that can appear inside or after a stack trace. */
const TRACE_PART =
  /^(?:[}\])]+[,;]?$|Emitted '\w+' event |Node\.js v\d|During handling of the above|The above exception was|note: run with |Stack trace:|#\d+ |goroutine \d+ |created by |\[signal |exit status \d+$)/
const CAUSE = /^(?:Caused by|\s+\[?cause\]?): (?!undefined|null|[{[])/
const ERROR_TEXT =
  /^(?:Exception in thread "[^"]*" |Unhandled exception\. |Uncaught )?([\w.$]+)(?: \[\w+\])?(?:: (.*))?$/s

/** Length of the line prefix that is searched for an error name. */
const HEAD_CHARACTERS = 500
const ERROR_LIKE = /error|exception|throwable|fault|fail/i
const ERROR_NAME = /^(?:[\w$]+\.)*[A-Z][\w$]*(?:: |$)/

/** Whether this line could be the start of a stack trace. */
export function mayStartTrace(text: string): boolean {
  const line = text.slice(0, HEAD_CHARACTERS)
  return !line.startsWith('{') && (ERROR_LIKE.test(line) || ERROR_NAME.test(line) || isTraceStart(line))
}

/**
 * Whether a line continues the trace in the preceding lines.
 * @param isErrorLine whether the single preceding line was logged as an error, so that a traceback may follow
 */
export function continuesTrace(lines: readonly string[], line: string, isErrorLine: boolean): boolean {
  const [first = ''] = lines
  if (lines.length === 0 || isFull(lines)) return false
  if (startsGoPanic(first)) return continuesGoPanic(lines, line)
  if (FRAME.test(line) || continuesJavaMessage(lines, line)) return true
  if (lines.length === 1 && !isTraceStart(first))
    return (isErrorLine && PYTHON.test(line)) || (/^\s/.test(line) && mayContinue(first))
  if (/^\s/.test(line) || TRACE_PART.test(line)) return true
  if (RUST.test(first)) return lines.length === 1
  if (NODE_PLACE.test(first)) return lines.length < CRASH_HEAD_LINES_MAX && !lines.some((each) => FRAME.test(each))
  // Pydantic names each rejected field on a line of its own.
  if (/^[\w.]+$/.test(line) && lines.some((each) => PYDANTIC_HEADING.test(each))) return true
  const lastLine = lines.at(-1) as string
  return PYTHON.test(line) ? /^(?:During|The above)/.test(lastLine) : awaitsPythonError(lines)
}

function isFull(lines: readonly string[]): boolean {
  return lines.length >= LINES_MAX && (lines.length >= JAVA_LINES_MAX || !isJavaTrace(lines))
}

/**
 * Parses the error from the lines of a trace.
 * @returns undefined if the lines are not a trace; `headline` is the line to use as the log message
 */
export function parseTrace(printed: readonly string[]): { headline: string; error: TracedError } | undefined {
  const lines = withPanicFirst(withoutMinifiedSource(printed))
  const [first = ''] = lines
  const isTrace = lines.some((line) => FRAME.test(line) || PYTHON.test(line) || CARET.test(line))
  if (!isTrace && !startsGoPanic(first) && !RUST.test(first)) return undefined
  const at = errorIndex(lines)
  const errorLine = wholeMessage(lines, at).text
  const cause = causeIn(lines, at)
  const error: TracedError = {
    ...errorOf(errorLine),
    stack: withFewerFrames(lines, LINES_MAX)
      .filter((line, index) => index !== at && index > 0 && !CARET.test(line))
      .map((line) => line.trim()),
    ...(cause !== undefined && { cause: errorOf(cause) }),
  }
  const isOwnHeadline = isTraceStart(first) || at === 0
  // A file that does not parse is in none of the stack's frames.
  const isUnparsed = error.name === 'SyntaxError' && NODE_PLACE.test(first) && !first.startsWith('node:')
  const place = isUnparsed ? ` (${plainLines([first])[0]})` : ''
  return { headline: isOwnHeadline ? errorLine + place : first, error }
}

/** Replaces a minified source line with the caret that would follow it. */
function withoutMinifiedSource(lines: readonly string[]): readonly string[] {
  const [place = '', source = '', ...rest] = lines
  if (!isMinifiedSource(source, place)) return lines

  // Node.js exits without waiting for a full pipe, so a very long line may be the last that it prints.
  const lost = `Error: uncaught in minified code at ${plainLines([place])[0]}; Node.js exited before it had printed the message`
  const message = rest.filter((line) => !CARET.test(line))
  return [place, '^', ...(message.length > 0 ? message : [lost])]
}

/** Returns the innermost cause of the error at a position. */
function causeIn(lines: readonly string[], at: number): string | undefined {
  // An AggregateError, as for a host with two addresses, has no message of its own.
  const marked = lines.findLastIndex((line, index) => CAUSE.test(line) || lines[index - 1]?.endsWith('[errors]: ['))
  const index = marked === -1 ? pythonCauseIndex(lines, at) : marked
  return index === -1 ? undefined : wholeMessage(lines, index).text.replace(CAUSE, '').trim()
}

function isTraceStart(line: string): boolean {
  return PYTHON.test(line) || startsGoPanic(line) || RUST.test(line) || NODE_PLACE.test(line)
}

/** Position of the line that names the error. */
function errorIndex(lines: readonly string[]): number {
  const [first = ''] = lines
  const afterCaret = lines.findIndex((line) => CARET.test(line)) + 1
  if (NODE_PLACE.test(first) && afterCaret > 0 && afterCaret < lines.length) return afterCaret
  if (RUST.test(first) && first.endsWith(':') && lines.length > 1) return 1
  const traceback = lines.findLastIndex((line) => PYTHON.test(line))
  if (traceback === -1) return 0
  const found = lines.findIndex((line, index) => index > traceback && /^\S/.test(line))
  return found === -1 ? traceback : found
}

/** A Python traceback ends with the first line that is not indented. */
function awaitsPythonError(lines: readonly string[]): boolean {
  const traceback = lines.findLastIndex((line) => PYTHON.test(line))
  return traceback !== -1 && lines.slice(traceback + 1).every((line) => /^\s/.test(line))
}

function errorOf(line: string): { name: string; message: string } {
  const [, name = 'Error', message = ''] = ERROR_TEXT.exec(line) ?? []
  return message === '' ? { name, message: line } : { name, message }
}
