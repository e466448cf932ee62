import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readlinkSync } from 'node:fs'
import { request } from 'node:http'
import { text as textOf } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { P2P } from './node-process.ts'

/** Shorter than the test timeout, which would not report the output. */
const SAID_MS_MAX = 90_000

export interface DevProcess {
  pid: number
  /** Resolves when the output since the previous call matches. */
  said(pattern: RegExp): Promise<string>
  /** Everything that it has printed. */
  output(): string
  /** @returns the exit code */
  stop(signal?: NodeJS.Signals): Promise<number | null>
}

export function startDev(t: TestContext, args: string[], env: Record<string, string>, cwd: string): DevProcess {
  const child: ChildProcess = spawn(process.execPath, [P2P, 'dev', ...args], {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let text = ''
  let seen = 0
  let wake: () => void = () => {}
  for (const stream of [child.stdout, child.stderr]) {
    stream?.on('data', (chunk) => {
      text += chunk
      wake()
    })
  }
  const exited = once(child, 'exit').then(([code]) => {
    wake()
    return code as number | null
  })
  t.after(async () => {
    if (!t.passed) t.diagnostic(text)
    if (child.exitCode === null && child.signalCode === null) child.kill('SIGKILL')
    await exited
  })
  return {
    pid: child.pid as number,
    async said(pattern) {
      const limit = AbortSignal.timeout(SAID_MS_MAX)
      limit.addEventListener('abort', () => wake())
      for (;;) {
        const found = pattern.exec(text.slice(seen))
        if (found) {
          seen += found.index + found[0].length
          return found[0]
        }
        if (child.exitCode !== null) throw new Error(`The process exited without printing ${pattern}:\n${text}`)
        if (limit.aborted) throw new Error(`The process did not print ${pattern}:\n${text}`)
        await new Promise<void>((resolve) => (wake = resolve))
      }
    },
    output: () => text,
    async stop(signal = 'SIGINT') {
      child.kill(signal)
      return exited
    },
  }
}

/** Requests a page as a browser would, which resolves every name below localhost itself. @returns the status and the body */
export function visit(address: string, body?: string): Promise<string> {
  const { host, port, pathname: path } = new URL(address)
  const method = body === undefined ? 'GET' : 'POST'
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path, method, headers: { host }, agent: false }, (response) =>
      resolve(textOf(response).then((page) => `${response.statusCode} ${page}`)),
    )
      .on('error', reject)
      .end(body)
  })
}

/** Returns the IDs of the processes whose working directory is in a folder. Needs Linux. */
export function processesIn(folder: string): string[] {
  return readdirSync('/proc').filter((name) => {
    try {
      return /^\d+$/.test(name) && `${readlinkSync(`/proc/${name}/cwd`)}/`.startsWith(`${folder}/`)
    } catch {
      // The process has exited in the meantime.
      return false
    }
  })
}
