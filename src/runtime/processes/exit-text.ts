import { constants } from 'node:os'
import { METHOD_FAILED } from '../../base/logging/log-error.ts'
import { errorLines, isUsageHint, joinBlocks } from '../../base/services/error-lines.ts'
import type { ChildExit } from '../../platform/os/index.ts'
import type { ExitCause } from '../supervision/restart-policy.ts'
import { springFailure } from './output/java-trace.ts'
import type { LastLine } from './output/service-log.ts'

export interface ProcessExit extends ChildExit {
  /** Whether the kernel killed one of the instance's processes for lack of memory. */
  ranOutOfMemory?: boolean
  /** Set if the machine lacked memory, and the instance was within `limits.memoryMb`. */
  isMemoryShortage?: true
}

export const MEMORY_SHORTAGE = 'out of memory: killed by the kernel, because the machine had no memory left'

/** Signals that are sent by a user or another process, rather than caused by a crash. */
const FROM_OUTSIDE: ReadonlySet<string> = new Set(['SIGKILL', 'SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'])
const SIGNAL_OF_NUMBER = new Map(Object.entries(constants.signals).map(([name, number]) => [number, name]))

/**
 * Recovers the signal from the exit code. If a signal kills a sandboxed program, the sandbox exits with 128 plus the signal number, as a shell
 * does.
 */
export function withSignal(exit: ProcessExit, isWrapped: boolean): ProcessExit {
  const { code } = exit
  const name = isWrapped && code !== null && code > 128 ? SIGNAL_OF_NUMBER.get(code - 128) : undefined
  return name === undefined ? exit : { ...exit, code: null, signal: name as NodeJS.Signals }
}

/** Classifies an exit as a success, a crash or an external kill. */
export function causeOf({ code, signal, ranOutOfMemory }: ProcessExit): ExitCause {
  if (ranOutOfMemory && code !== 0) return 'fault'
  if (signal !== null) return FROM_OUTSIDE.has(signal) ? 'killed' : 'fault'
  return code === 0 ? 'done' : 'fault'
}

const OUT_OF_MEMORY = /heap out of memory|ERR_WORKER_OUT_OF_MEMORY/

/** @param tail last lines of the program, {@link ServiceLog.tail} */
export function isOutOfMemory({ code, ranOutOfMemory }: ProcessExit, tail: readonly LastLine[]): boolean {
  return (ranOutOfMemory && code !== 0) || tail.some(({ text }) => OUT_OF_MEMORY.test(text))
}

/**
 * Describes an exit for users.
 * @param tail last lines of the program, {@link ServiceLog.tail}
 * @param limitName what the user's file calls the memory limit
 */
export function exitText(
  exit: ProcessExit,
  tail: readonly LastLine[],
  memoryMb: number | undefined,
  limitName?: string,
): string {
  const { code, signal } = exit
  if (exit.isMemoryShortage) return MEMORY_SHORTAGE
  if (isOutOfMemory(exit, tail)) return outOfMemory(memoryMb, limitName)
  const how = signal === null ? `exited with code ${code}` : `killed by ${signal}`
  const reason = causeOf(exit) === 'fault' ? reasonIn(tail.filter(mayExplainExit)) : undefined
  return reason === undefined ? how : `${how}: ${reason}`
}

function mayExplainExit({ text }: LastLine): boolean {
  return !text.startsWith(`${METHOD_FAILED}: `)
}

/** Like {@link exitText}, for a program whose heap is not sized by the node. A higher memory limit may not enlarge that heap. */
export function programExitText(
  ...[exit, tail, memoryMb, limitName = 'limits.memoryMb']: Parameters<typeof exitText>
): string {
  if (exit.ranOutOfMemory || exit.isMemoryShortage || !isOutOfMemory(exit, tail))
    return exitText(exit, tail, memoryMb, limitName)

  const ceiling = memoryMb === undefined ? '' : `, which is separate from ${limitName} (${memoryMb})`
  return `out of memory: Node.js reached its own heap limit${ceiling}`
}

/** Completes an {@link exitText} that quotes nothing. @param lastText the program's last line, however old */
export function withLastOutput(reason: string, lastText: string | undefined): string {
  if (!/^(?:exited with code \d+|killed by SIG\w+)(?:$| \()/.test(reason)) return reason
  return `${reason}. ${lastText === undefined ? 'It printed nothing' : `Its last output was: ${lastText.trim()}`}`
}

/** Trailing lines that follow the actual error and do not explain it. */
const CLOSING_LINE =
  /^(?:Node\.js v\d|exit status \d+$|npm (?:ERR!|error|notice)|nginx: \[emerg\] still could not bind|[\s*=_-]*$)/
/** Matches a line that continues the previous line. Used for stack traces in an unrecognised format. */
const DETAIL = /^[\s"]/
const LINES_SHOWN_MAX = 3

/**
 * Finds the line that best explains an exit. What the program itself has logged as an error comes first, and above all the last one with a stack
 * trace. Without any sign of an error, it is the last warning or the final lines.
 */
function reasonIn(written: readonly LastLine[]): string | undefined {
  const texts = joinBlocks(written.map(({ text }) => text))
  const tail = written.map((line, index) => ({ ...line, text: texts[index] as string }))
  const all = tail.filter(({ text }) => !CLOSING_LINE.test(text))
  const withoutHints = all.filter(({ text }) => !isUsageHint(text))
  const lines = withoutHints.length > 0 ? withoutHints : all
  const findLine = (matches: (line: LastLine) => boolean): string | undefined => {
    const index = lines.findLastIndex(
      (line) => matches(line) && !DETAIL.test(line.text) && !(isAnnouncement(line) && line === lines.at(-1)),
    )
    const found = lines[index]
    return found && (isAnnouncement(found) ? `${found.text} ${lines[index + 1]?.text.trim()}` : found.text)
  }
  const reason =
    springFailure(written.map(({ text }) => text)) ??
    findLine(({ level }) => level === 'CRITICAL') ??
    findLine(({ level, hasTrace }) => level === 'ERROR' && hasTrace === true) ??
    findLine(({ level }) => level === 'ERROR') ??
    errorLines(tail.flatMap(({ text }) => (DETAIL.test(text) ? [] : text)))[0] ??
    findLine(({ level }) => level === 'WARNING')
  if (reason !== undefined) return reason
  const last = lines.slice(-LINES_SHOWN_MAX).map(({ text }) => text.trim())
  return last.length === 0 ? undefined : last.join(' | ')
}

/** Whether the line only introduces the next one. */
function isAnnouncement({ text }: LastLine): boolean {
  return text.endsWith(':')
}

export function outOfMemory(memoryMb: number | undefined, limitName = 'limits.memoryMb'): string {
  const limit = memoryMb === undefined ? '' : `: ${limitName} is ${memoryMb}`
  return `out of memory${limit}`
}
