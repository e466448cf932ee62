import { existsSync } from 'node:fs'
import { basename } from 'node:path'
import { startChild } from './child-process.ts'
import { invocationOf } from './commands.ts'
import { asWorkload } from './oom-score.ts'

/** How much of the script's standard error explains a failure. More is read, so that a secret is masked before the text is cut. */
const REASON_CHARACTERS_MAX = 500
const ERROR_CHARACTERS_MAX = 131_072

interface ScriptOptions {
  /** Kills the script along with its child processes. */
  signal: AbortSignal
  /** If absent, the standard output is discarded. */
  outputCharactersMax?: number | undefined
  mask?: (text: string) => string
}

/**
 * Runs a user's program without a shell or arguments, and writes the message to its standard input as JSON. Exit code 0 means success. The
 * program inherits only PATH, HOME and LANG, so no secrets leak through the environment.
 * @returns its standard output
 */
export function runScript(
  path: string,
  message: unknown,
  { signal, outputCharactersMax = 0, mask = (text) => text }: ScriptOptions,
): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>()
  const { PATH, HOME, LANG } = process.env
  // A missing script fails with the system's own error.
  const { command, args, env, windowsVerbatimArguments } = invocationOf(existsSync(path) ? asWorkload([path]) : [path])
  // Use a separate process group so that child processes can be killed too.
  const child = startChild(command, args, {
    stdio: ['pipe', outputCharactersMax > 0 ? 'pipe' : 'ignore', 'pipe'],
    env: { PATH, HOME, LANG, ...env },
    detached: process.platform !== 'win32',
    windowsHide: true,
    windowsVerbatimArguments,
  })
  let output = ''
  let errors = ''
  const kill = (): void => {
    if (child.pid !== undefined) killGroup(child.pid)
    // Windows has no process groups.
    child.kill('SIGKILL')
    child.stdout?.destroy()
  }
  signal.addEventListener('abort', kill, { once: true })
  child.stdout?.setEncoding('utf8').on('data', (text: string) => {
    output += text
    if (output.length <= outputCharactersMax) return
    reject(new Error(`${basename(path)} printed more than ${outputCharactersMax} characters`))
    kill()
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    if (errors.length < ERROR_CHARACTERS_MAX) errors += text
  })
  // A process that the script started may be holding the pipe open.
  child.exited.then(() => child.stderr.destroy(), reject)
  child.closed.then(({ code, signal: killedBy }) => {
    if (signal.aborted) reject(signal.reason)
    else if (code === 0) resolve(output)
    else {
      const how = killedBy === null ? `exited with code ${code}` : `was killed by ${killedBy}`
      const reason = mask(errors).slice(0, REASON_CHARACTERS_MAX).trim()
      reject(new Error(`${basename(path)} ${how}${reason && `: ${reason}`}`))
    }
  }, reject)
  if (signal.aborted) kill()
  child.stdin.end(`${JSON.stringify(message)}\n`)
  return promise.finally(() => signal.removeEventListener('abort', kill))
}

export function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // The process group has already exited.
  }
}
