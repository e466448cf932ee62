import type { BuildLog } from '../../../builds/contract/build.ts'
import { plain } from '../../../base/text/plain.ts'

/** Formats the lines of a build's log that follow those already printed. Spaces are preserved, because they align tables and stack traces. */
export function buildLogText({ lines, total }: BuildLog, printed = 0): string {
  // A new leader counts from the start again.
  if (total <= printed) return ''
  const missed = total - printed - lines.length
  const shown = lines.slice(printed - total).map((line) => `  | ${line.split(/[ \t]/).map(plain).join(' ')}\n`)
  return `${missed > 0 ? `  (${missed} lines omitted)\n` : ''}${shown.join('')}`
}
