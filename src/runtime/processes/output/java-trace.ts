/* Java does not indent the further lines of an exception's message, and prints the root cause after hundreds of frames. */

export const JAVA_LINES_MAX = 1_000
const MESSAGE_LINES_MAX = 40
const HEAD_CHARACTERS = 500

const FRAME = /^\t+at \S+\(/
const HEADING = /^Caused by: [a-z]\w*\.|(?:^|\s)(?:[a-z]\w*\.){1,16}[A-Z][\w$]*(?:Exception|Error)(?::|$)/
const LOG_RECORD = /^(?:\{"|\[?(?:\d{4}-\d\d-\d\d|\d\d:\d\d:\d\d)|(?:\[[\w-]+\] )?\[?(?:DEBUG|INFO|WARN)|Traceback )/

export function isJavaTrace(lines: readonly string[]): boolean {
  return lines.slice(0, MESSAGE_LINES_MAX + 1).some((line) => FRAME.test(line))
}

/** Whether a line belongs to the message of an exception whose frames are yet to come. */
export function continuesJavaMessage(lines: readonly string[], line: string): boolean {
  const start = lines.findLastIndex((each) => /^\t+(at |\.\.\. )/.test(each)) + 1
  const heading = lines[start]?.slice(0, HEAD_CHARACTERS) ?? ''
  return lines.length - start < MESSAGE_LINES_MAX && HEADING.test(heading) && !LOG_RECORD.test(line)
}

/** Omits the outermost frames of each exception in a long trace, so that the last cause still fits. */
export function withFewerFrames(lines: readonly string[], linesMax: number): readonly string[] {
  if (lines.length <= linesMax) return lines

  const others = lines.filter((line) => !FRAME.test(line))
  const exceptions = others.filter((line) => /^\s*(Caused by|Suppressed): /.test(line)).length + 1
  const framesMax = Math.max(1, Math.floor((linesMax - others.length) / exceptions) - 1)

  let frames = 0
  return lines.flatMap((line) => {
    frames = FRAME.test(line) ? frames + 1 : 0
    if (frames <= framesMax) return line
    return frames === framesMax + 1 ? '\t...' : []
  })
}

/** Returns the cause from the report that Spring Boot prints instead of a trace for a failure that it knows. */
export function springFailure(lines: readonly string[]): string | undefined {
  const at = lines.findLastIndex((line) => line.includes('APPLICATION FAILED TO START'))
  if (at === -1) return undefined

  const report = lines
    .slice(at)
    .map((line) => line.trim())
    .join(' ')
  return /Description: (.+?)(?: Action:|$)/.exec(report)?.[1]?.slice(0, HEAD_CHARACTERS)
}
