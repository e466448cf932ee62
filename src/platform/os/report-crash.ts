/*
 * Lets the test runner see crashes that a restart would hide. If P2P_TEST_CRASH_FILE names a file, each uncaught exception and unhandled
 * rejection is appended to it as a line of JSON. A sandboxed process cannot reach that file, so its parent reports for it.
 */
import { appendFileSync } from 'node:fs'
import { inspect } from 'node:util'

export const CRASH_FILE_VARIABLE = 'P2P_TEST_CRASH_FILE'

/** The exit code of one of our own tools after a crash: EX_SOFTWARE of sysexits.h. */
export const EXIT_CRASHED = 70

/** A process that dies of these, as when its heap is full, cannot report its own crash. */
const CRASH_SIGNALS = new Set(['SIGABRT', 'SIGBUS', 'SIGILL', 'SIGSEGV', 'SIGTRAP'])

/** @param source the process or thread that crashed, such as `gateway` */
export function reportCrash(source: string, error: unknown): void {
  const file = process.env[CRASH_FILE_VARIABLE]
  if (!file) return

  const details = typeof error === 'string' ? error : inspect(error, { depth: 4 })
  try {
    appendFileSync(file, `${JSON.stringify({ crash: `${source}: ${details}` })}\n`)
  } catch {
    // The test has ended and removed the file. Throwing here would replace the original error.
  }
}

/** Reports the exit of a child if its signal means a crash. */
export function reportFatalSignal(source: string, signal: NodeJS.Signals | null): void {
  if (signal && CRASH_SIGNALS.has(signal)) reportCrash(source, `killed by ${signal}`)
}

/** Reports this process's uncaught exceptions, without handling them. Unhandled rejections count too, unless they have a listener. */
export function reportOwnCrashes(source: string): void {
  process.on('uncaughtExceptionMonitor', (error) => reportCrash(source, error))
}

/** Makes a tool exit with {@link EXIT_CRASHED} after a crash, so that its parent can tell that from an ordinary failure. */
export function useCrashExitCode(): void {
  process.once('uncaughtExceptionMonitor', () => {
    process.once('exit', () => {
      process.exitCode = EXIT_CRASHED
    })
  })
}
