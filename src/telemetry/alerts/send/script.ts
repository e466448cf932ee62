import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { basename } from 'node:path'
import { asWorkload, invocationOf } from '../../../platform/os/index.ts'
import type { AlertSender } from './alert-sender.ts'

/** Maximum number of characters to keep from the script's output. The output is used to explain a failure. */
const OUTPUT_CHARACTERS_MAX = 500

/**
 * Runs a program without a shell or arguments, and writes the message to its standard input as JSON. Exit code 0 means success. The program
 * inherits only PATH, HOME and LANG, so no secrets leak through the environment. On timeout, it is killed along with its child processes.
 */
export function createScript({ path }: { path: string }): AlertSender {
  return {
    name: `script ${basename(path)}`,
    send: (message, signal) =>
      new Promise((resolve, reject) => {
        const { PATH, HOME, LANG } = process.env
        // A missing script fails with the system's own error.
        const { command, args, env, windowsVerbatimArguments } = invocationOf(
          existsSync(path) ? asWorkload([path]) : [path],
        )
        // Use a separate process group so that child processes can be killed too.
        const child = spawn(command, args, {
          stdio: ['pipe', 'ignore', 'pipe'],
          env: { PATH, HOME, LANG, ...env },
          detached: process.platform !== 'win32',
          windowsHide: true,
          windowsVerbatimArguments,
        })
        let output = ''
        const kill = (): void => {
          if (child.pid !== undefined) killGroup(child.pid)
          // Windows has no process groups.
          child.kill('SIGKILL')
          // Close the pipe explicitly, because a process that the script started may be holding it open.
          child.stderr.destroy()
        }
        signal.addEventListener('abort', kill, { once: true })
        child.stderr.setEncoding('utf8').on('data', (text: string) => {
          output = (output + text).slice(0, OUTPUT_CHARACTERS_MAX)
        })
        // The script may exit without reading its input.
        child.stdin.on('error', () => {})
        child.once('error', (error) => {
          signal.removeEventListener('abort', kill)
          reject(error)
        })
        child.once('exit', (code, killedBy) => {
          signal.removeEventListener('abort', kill)
          child.stderr.destroy()
          if (signal.aborted) reject(signal.reason as Error)
          else if (code === 0) resolve()
          else {
            const how = killedBy === null ? `exited with code ${code}` : `was killed by ${killedBy}`
            reject(new Error(`${basename(path)} ${how}${output.trim() && `: ${output.trim()}`}`))
          }
        })
        if (signal.aborted) kill()
        child.stdin.end(`${JSON.stringify(message)}\n`)
      }),
  }
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // The process group has already exited.
  }
}
