import { homedir } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { messageOf } from '../base/errors.ts'
import { explainSystemError } from '../base/system/system-errors.ts'
import type { CliContext, Interruption } from '../client/context.ts'

/** Time for a command that has just printed its result to set its exit code, so that a closed pipe does not turn a failure into a success. */
const CLOSED_PIPE_MS = 100

/** Returns the CLI context for the current process. */
export function processContext(load: CliContext['load'] = (part) => part()): CliContext {
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // A reader such as `head` may close the pipe early, which is not an error.
    if (error.code === 'EPIPE') {
      setTimeout(() => process.exit(process.exitCode ?? 0), CLOSED_PIPE_MS)
      return
    }
    process.stderr.write(`error: Cannot write the output: ${messageOf(explainSystemError(error, 'the output'))}\n`)
    process.exit(1)
  })
  // Unhandled, this error would be reported on the same broken stream, and so raise itself again without end.
  process.stderr.on('error', () => {})

  return {
    argv: process.argv.slice(2),
    environment: process.env,
    workingDirectory: process.cwd(),
    homeDirectory: homedir(),
    platform: process.platform,
    // Opening standard input takes time, and few commands read it.
    get input() {
      return process.stdin
    },
    output: process.stdout,
    stderr: process.stderr,
    wallMs: () => Date.now(),
    pause: (durationMs, signal) => pause(durationMs, undefined, { signal }),
    interruption,
    sendToParent: process.send === undefined ? undefined : sendToParent,
    load,
    async machineCredentialFile() {
      // Imported lazily because it pulls in the config parser, which most commands do not need.
      return (await import('../machines/client/system-service/machine-credential.ts')).machineCredentialFile(this)
    },
    loadNodeRunner: () => load(() => import('../node/index.ts')),
  }
}

/** Does nothing if the parent process has exited. */
function sendToParent(message: object): void {
  if (process.connected) process.send?.(message)
}

/** SIGHUP means that the terminal was closed. SIGBREAK is Ctrl-Break on Windows, which has no SIGTERM. */
const STOP_SIGNALS: readonly NodeJS.Signals[] =
  process.platform === 'win32' ? ['SIGINT', 'SIGBREAK', 'SIGHUP'] : ['SIGINT', 'SIGTERM', 'SIGHUP']

/** Conventional shell exit code for a process killed by SIGINT. */
const EXIT_INTERRUPTED = 130

/**
 * A second signal within this time is treated as part of the same Ctrl-C. One Ctrl-C can deliver two signals, because the terminal signals the
 * whole process group and npm forwards the signal as well.
 */
const ECHO_MS_MAX = 500

/** Grace period for an interrupted command to exit on its own. */
const EXIT_MS_MAX = 2_000

/** Exits once the command is done, so that pending network requests cannot keep the process alive. */
function exitWhenDone(): void {
  if (process.exitCode !== undefined) process.exit()
}

/** The first signal requests a graceful stop. A second signal makes the process exit immediately. */
function interruption(): Interruption {
  const controller = new AbortController()
  let requestedMs = 0
  const ask = (name: NodeJS.Signals): void => {
    if (!controller.signal.aborted) requestedMs = performance.now()
    else if (performance.now() - requestedMs > ECHO_MS_MAX) process.exit(EXIT_INTERRUPTED)
    controller.abort(new Error(`received ${name}`))
  }
  const onParentExit = (): void => controller.abort(new Error('the parent process exited'))
  for (const name of STOP_SIGNALS) process.on(name, ask)
  process.once('disconnect', onParentExit)
  return {
    signal: controller.signal,
    dispose() {
      if (controller.signal.aborted) setTimeout(exitWhenDone, EXIT_MS_MAX).unref()
      for (const name of STOP_SIGNALS) process.off(name, ask)
      process.off('disconnect', onParentExit)
      // An open channel would keep the process alive after its work is done.
      if (process.connected) process.disconnect?.()
    },
  }
}
