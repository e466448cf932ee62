import { errorLines } from '../../base/services/error-lines.ts'
import { isAppLine, type LogLine, type LogReader } from '../contract/log-line.ts'

const LINES_MAX = 60
/** The error that a caller receives when a method throws. The exception itself is in the log of that method's service. */
const RELAYED = / failed on node \S+ For details| failed because a nested call failed/

/**
 * Finds the error that services have logged most often since a time, and did not log before `untilMs`.
 * @param path a line that names it goes first
 */
export async function findNewError(
  logs: Pick<LogReader, 'query'>,
  services: readonly string[],
  { sinceMs, untilMs, path }: { sinceMs: number; untilMs: number; path: string },
): Promise<string | undefined> {
  // Many apps print their errors without a level, among the lines of an access log.
  for (const level of ['WARNING', undefined] as const) {
    const errorsIn = async (range: { sinceMs: number } | { untilMs: number }): Promise<string[]> => {
      const { lines } = await logs.query({ service: services.join(), level, ...range }, { limit: LINES_MAX })
      return lines.flatMap((line) => (isAppLine(line) ? (exceptionOf(line) ?? []) : []))
    }
    const known = new Set((await errorsIn({ untilMs })).map(essenceOf))
    const weightOf = ([essence, same]: [string, string[]]): number => {
      const [error = ''] = same
      const isNew = !known.has(essence)
      // A relayed error says least, but an old and unrelated one would mislead.
      if (RELAYED.test(error)) return isNew ? 2 * LINES_MAX : 0
      return same.length + (isNew ? 2 * LINES_MAX : 0) + (path !== '/' && error.includes(path) ? LINES_MAX : 0)
    }
    const [best] = [...Map.groupBy(await errorsIn({ sinceMs }), essenceOf)].sort((a, b) => weightOf(b) - weightOf(a))
    if (best) return best[1][0]
  }
  return undefined
}

/** Returns the exception that a line reports, with its type if that was logged. */
export function exceptionOf({ level, message, fieldsJson }: LogLine): string | undefined {
  return errorLines([message, JSON.stringify({ ...(JSON.parse(fieldsJson) as object), level, message })])[0]
}

/** Leaves out the times and IDs in which two occurrences differ. */
function essenceOf(error: string): string {
  return error.replace(/\w*\d\w*/g, '')
}
