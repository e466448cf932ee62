/* The runner fails a test if any process of P2P Core crashes during it (scripts/crash-file.ts). */
import { appendFileSync } from 'node:fs'
import { CRASH_MESSAGES } from '../../src/base/logging/crash-messages.ts'
import { CRASH_FILE_VARIABLE, reportCrash } from '../../src/platform/os/index.ts'

/** Add this to an environment that does not inherit the test's. */
export const CRASH_REPORTING = { [CRASH_FILE_VARIABLE]: process.env[CRASH_FILE_VARIABLE] ?? '' }

/** Allows a crash that the test causes on purpose. The pattern is matched against `SOURCE: ERROR`, and applies to the whole test process. */
export function expectCrash(pattern: RegExp): void {
  const file = process.env[CRASH_FILE_VARIABLE]
  if (file) appendFileSync(file, `${JSON.stringify({ expected: pattern.source, flags: pattern.flags })}\n`)
}

/** The last line that Node.js prints when a process dies of an exception. */
const FATAL_ERROR_END = /^Node\.js v\d+\.\d+\.\d+$/
const CONTEXT_LINES = 15

/** Reports the crashes in the journal of a booted machine, or in the output of a command there. Its processes cannot reach the crash file. */
export function reportCrashesIn(output: string): void {
  const lines = output.split('\n')
  for (const [index, line] of lines.entries()) {
    const isLoggedCrash = Object.values(CRASH_MESSAGES).some((message) => line.includes(message))
    if (!isLoggedCrash && !FATAL_ERROR_END.test(line)) continue

    const context = lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES)
    reportCrash('machine', context.join('\n'))
  }
}
