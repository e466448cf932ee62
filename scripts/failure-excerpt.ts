/* Picks the lines of a failed test process that say why it failed, for logs of which only the end is shown. */

const LINE_CHARACTERS_MAX = 600

/** The reporter's list of failures, or what the runner says about a crash. */
const FAILURES_START = /^(?:✖ failing tests:|CRASH in )/m
/** The start of one failure within those. */
const FAILURE_START = /^(?=✖ |CRASH in )/m
/** The properties of an error, which follow its stack and repeat its message. */
const ERROR_PROPERTIES = /^ +at .* \{\n[^]*?^ {2}\}$/gm
/** The frames of a stack that lie in the program. Nothing else tells where a crash came from. */
const PROGRAM_FRAME = /^\s+at (.*\/(?:dist|src)\/.*)$/gm
/** Blank lines, stack frames, and the reporter's headings and counts. */
const NOISE = /^\s*$|^\s+at |^test at |^ℹ |^✖ failing tests:/

/** A failure needs its title and the start of its message to be understood. */
export const FAILURE_LINES_MIN = 3

/** Returns the first lines of each failure, or the last lines of an output that lists no failure. */
export function failureExcerpt(output: string, linesMax: number): string[] {
  const start = output.search(FAILURES_START)
  if (start < 0) return meaningfulLines(output).slice(-linesMax)

  const sections = output.slice(start).split(FAILURE_START)
  const failures = sections
    .map(keepCrashFrames)
    .map(meaningfulLines)
    .filter((lines) => lines.length > 0)
  const share = Math.max(FAILURE_LINES_MIN, Math.floor(linesMax / failures.length))
  return failures.flatMap((lines) => lines.slice(0, share)).slice(0, linesMax)
}

function keepCrashFrames(failure: string): string {
  return failure.startsWith('CRASH in ') ? failure.replace(PROGRAM_FRAME, '  in $1') : failure
}

function meaningfulLines(text: string): string[] {
  const lines = text.replace(ERROR_PROPERTIES, '').split('\n')
  return lines.filter((line) => !NOISE.test(line)).map((line) => line.slice(0, LINE_CHARACTERS_MAX))
}
