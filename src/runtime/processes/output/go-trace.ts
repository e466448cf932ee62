/* Go's runtime prints the panics that end a program. Web frameworks recover from the others, each in its own format. */

/** The runtime's first line, which chi indents. */
const PANIC = /^(?: ?panic: |fatal error: )/
/** The first lines of net/http, Gin, Echo and Negroni, after a logger's prefix. */
const RECOVERED = /^.{0,100}?(?:\bhttp2?: panic serving |\bpanic recovered:$|\[PANIC RECOVER\] |\[negroni\] PANIC: )/
const GIN_HEADING = 'panic recovered:'
/** Gin prints the request's headers before the message. This bounds the wait for its first frame. */
const GIN_HEAD_LINES_MAX = 60
const GIN_FRAME = /^\S+:\d+ \(0x[\da-f]+\)$/
const CALL = /^(?:panic\(|[\w./%-]+\.[\w(])/
const STACK_PART = /^(?:\s|goroutine \d+ |created by |\[signal |exit status \d+$)/

export function startsGoPanic(line: string): boolean {
  return PANIC.test(line) || RECOVERED.test(line)
}

/** @param lines begin with a panic */
export function continuesGoPanic(lines: readonly string[], line: string): boolean {
  if (startsGoPanic(line)) return false
  if (STACK_PART.test(line) || GIN_FRAME.test(line) || (line.endsWith(')') && CALL.test(line))) return true

  const awaitsFrame = isOfGin(lines) && !lines.some((each) => GIN_FRAME.test(each))
  return awaitsFrame && lines.length < GIN_HEAD_LINES_MAX
}

/** Rewrites a panic of Gin or chi so that it begins with its message, as the runtime's does. Other traces are unchanged. */
export function withPanicFirst(lines: readonly string[]): readonly string[] {
  const [first = ''] = lines
  if (PANIC.test(first)) return lines.with(0, first.trim())

  const messageAt = isOfGin(lines) ? lines.findIndex((line) => GIN_FRAME.test(line)) - 1 : 0
  if (messageAt < 1) return lines
  return [`panic: ${lines[messageAt]}`, ...lines.slice(messageAt + 1), ...lines.slice(1, messageAt)]
}

function isOfGin([first = '']: readonly string[]): boolean {
  return first.endsWith(GIN_HEADING)
}
