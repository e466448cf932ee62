import { homedir } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { messageOf } from '../base/errors.ts'
import { explainSystemError } from '../base/system-errors.ts'
import type { CliHost, Interruption } from './host.ts'

/** The process this program is. */
export function systemHost(load: CliHost['load'] = (part) => part()): CliHost {
  // A reader such as `head` may go away early: that is no failure of ours.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') process.exit(0)
    process.stderr.write(`error: The output cannot be written: ${messageOf(explainSystemError(error, 'the output'))}\n`)
    process.exit(1)
  })
  return {
    argv: process.argv.slice(2),
    environment: process.env,
    workingDirectory: process.cwd(),
    homeDirectory: homedir(),
    platform: process.platform,
    input: process.stdin,
    output: process.stdout,
    talk: process.stderr,
    wallMs: () => Date.now(),
    pause: (durationMs, signal) => pause(durationMs, undefined, { signal }),
    interruption,
    sendToParent: process.send === undefined ? undefined : sendToParent,
    load,
    loadContext: () => load(() => import('../node/index.ts')),
  }
}

/** Sends nothing when the parent process has ended. */
function sendToParent(message: object): void {
  if (process.connected) process.send?.(message)
}

/** SIGHUP: the terminal was closed. SIGBREAK: Ctrl-Break on Windows, which has no SIGTERM. */
const STOP_SIGNALS: readonly NodeJS.Signals[] =
  process.platform === 'win32' ? ['SIGINT', 'SIGBREAK', 'SIGHUP'] : ['SIGINT', 'SIGTERM', 'SIGHUP']

/** Exit code of a program ended by SIGINT, as shells report it. */
const EXIT_INTERRUPTED = 130

/** A second signal within this time belongs to the same Ctrl-C: the terminal signals the whole group, and npm passes it on. */
const ECHO_MS_MAX = 500

/** Time for a command that was interrupted to end by itself. */
const END_MS_MAX = 2_000

/** Something that still waits for another machine must not keep the process. */
function endWhenDone(): void {
  if (process.exitCode !== undefined) process.exit()
}

/** The first signal asks to stop; a second one, later, ends the process at once. */
function interruption(): Interruption {
  const controller = new AbortController()
  let askedMs = 0
  const ask = (name: NodeJS.Signals): void => {
    if (!controller.signal.aborted) askedMs = performance.now()
    else if (performance.now() - askedMs > ECHO_MS_MAX) process.exit(EXIT_INTERRUPTED)
    controller.abort(new Error(`received ${name}`))
  }
  const orphaned = (): void => controller.abort(new Error('the process that started it is gone'))
  for (const name of STOP_SIGNALS) process.on(name, ask)
  process.once('disconnect', orphaned)
  return {
    signal: controller.signal,
    dispose() {
      if (controller.signal.aborted) setTimeout(endWhenDone, END_MS_MAX).unref()
      for (const name of STOP_SIGNALS) process.off(name, ask)
      process.off('disconnect', orphaned)
      // An open channel would keep the process alive after its work is done.
      if (process.connected) process.disconnect?.()
    },
  }
}
