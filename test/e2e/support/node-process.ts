import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { installedProgram } from '../../../scripts/install-program.ts'
import type { NodeEvent } from '../../../src/node/index.ts'
import '../../support/shared-network.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

export { freePort } from '../../support/free-port.ts'

export type ReadyEvent = Extract<NodeEvent, { type: 'ready' }>

/** The `p2p` command as users get it: packed, and installed outside the checkout. */
export const P2P = join(installedProgram(), 'bin/p2p.cjs')

/** All tests share one key file. Key file creation is tested elsewhere. */
export interface Home {
  directory: string
  /** Writes `config/<nodeId>.yaml` and returns its path. */
  config(nodeId: string, values: Record<string, unknown>): string
}

/** A test or benchmark that runs registered clean-up functions when it finishes. */
export interface Cleanup {
  after(fn: () => unknown): void
}

/** The services bundled with P2P Core. */
export const SHIPPED_SERVICES = ['inventory', 'watch'] as const

/**
 * Creates a temporary directory for a cluster's configuration, key file, services and state. It is removed after the test.
 * @param services the bundled services to run; each costs one process per node, so list only those needed
 */
export function makeHome(t: Cleanup, services: readonly (typeof SHIPPED_SERVICES)[number][] = []): Home {
  const directory = temporaryDirectory(t, 'p2p-e2e-')
  mkdirSync(join(directory, 'config'))
  mkdirSync(join(directory, 'dist/services'), { recursive: true })
  for (const name of services) {
    cpSync(join(installedProgram(), 'dist/services', name), join(directory, 'dist/services', name), { recursive: true })
  }
  return {
    directory,
    config(nodeId, values) {
      const file = join(directory, 'config', `${nodeId}.yaml`)
      const all = { node_id: nodeId, state_directory: `data/${nodeId}`, challenge_port: 0, ...values }
      writeFileSync(
        file,
        Object.entries(all)
          .map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`)
          .join(''),
      )
      return file
    },
  }
}

/** A node running in a separate process. */
export interface NodeProcess {
  readonly pid: number
  readonly events: NodeEvent[]
  /** Everything it wrote to stdout and stderr. */
  output(): string
  /** Resolves with the first event of this type, past or future. Rejects if the process exits first. */
  event<T extends NodeEvent['type']>(type: T): Promise<Extract<NodeEvent, { type: T }>>
  ready(): Promise<ReadyEvent>
  /** Calls `then` as soon as the output matches, or immediately if it already does. */
  whenWritten(pattern: RegExp, then: () => void): void
  kill(signal: NodeJS.Signals): void
  /** Resolves with the exit code or signal, after all output has been read. */
  exited: Promise<number | NodeJS.Signals>
  /** Sends SIGTERM and waits for the process to exit. */
  stop(): Promise<number | NodeJS.Signals>
}

export interface StartOptions {
  args?: string[]
  env?: Record<string, string>
  cwd?: string
  /** Command prefix, such as `['ip', 'netns', 'exec', 'a']`. */
  prefix?: string[]
  /** Another installation's `p2p`. */
  command?: string
  /** Another binary of Node.js. */
  node?: string
  /** Receives events over the node's stdin, as `p2p local` does, so that they continue after it executes another release. */
  isReplaceable?: boolean
  /** Starts the node as a terminal or systemd does, without the IPC channel that would keep its process alive. It sends no events. */
  isAlone?: boolean
}

/** Starts `p2p --config FILE` and stops it after the test, killing it if necessary. */
export function startNode(t: Cleanup, configFile: string, options: StartOptions = {}): NodeProcess {
  const command = [
    ...(options.prefix ?? []),
    options.node ?? process.execPath,
    options.command ?? P2P,
    '--config',
    configFile,
    ...(options.args ?? []),
  ]
  const child: ChildProcess = spawn(command[0] as string, command.slice(1), {
    stdio: options.isReplaceable
      ? ['ipc', 'pipe', 'pipe']
      : ['ignore', 'pipe', 'pipe', options.isAlone ? 'ignore' : 'ipc'],
    cwd: options.cwd ?? tmpdir(),
    env: { ...process.env, ...options.env },
  })
  let text = ''
  child.stdout?.on('data', (chunk) => (text += chunk))
  child.stderr?.on('data', (chunk) => (text += chunk))
  const events: NodeEvent[] = []
  child.on('message', (message) => events.push(message as NodeEvent))
  const exited = once(child, 'close').then(([code, signal]) => (signal ?? code) as number | NodeJS.Signals)
  t.after(async () => {
    if (child.exitCode === null && child.signalCode === null) child.kill('SIGKILL')
    await exited
  })

  async function event<T extends NodeEvent['type']>(type: T): Promise<Extract<NodeEvent, { type: T }>> {
    const isWanted = (candidate: NodeEvent): candidate is Extract<NodeEvent, { type: T }> => candidate.type === type
    for (;;) {
      const found = events.find(isWanted)
      if (found) return found
      const ended = await Promise.race([once(child, 'message').then(() => undefined), exited])
      if (ended !== undefined && !events.some(isWanted)) {
        throw new Error(`The node exited (${ended}) before it sent "${type}". Output:\n${text}`)
      }
    }
  }

  return {
    pid: child.pid as number,
    events,
    output: () => text,
    event,
    ready: () => event('ready'),
    whenWritten(pattern, then) {
      const look = (): void => {
        if (!pattern.test(text)) return
        child.stdout?.off('data', look)
        child.stderr?.off('data', look)
        then()
      }
      child.stdout?.on('data', look)
      child.stderr?.on('data', look)
      look()
    },
    kill: (signal) => void child.kill(signal),
    exited,
    async stop() {
      child.kill('SIGTERM')
      return exited
    },
  }
}

/** Runs the `p2p` command to completion. */
export async function p2p(
  args: string[],
  options: { cwd: string; env?: Record<string, string>; prefix?: string[]; command?: string; input?: string },
): Promise<{ code: number; stdout: string; stderr: string }> {
  const command = [...(options.prefix ?? []), process.execPath, options.command ?? P2P, ...args]
  const child = spawn(command[0] as string, command.slice(1), {
    cwd: options.cwd,
    stdio: [options.input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
    env: { ...process.env, XDG_CONFIG_HOME: join(options.cwd, 'xdg'), NO_COLOR: '1', ...options.env },
  })
  let stdout = ''
  let stderr = ''
  // A command may exit without reading its input.
  child.stdin?.on('error', () => {}).end(options.input)
  child.stdout?.on('data', (chunk) => (stdout += chunk))
  child.stderr?.on('data', (chunk) => (stderr += chunk))
  const [code] = await once(child, 'close')
  return { code: code as number, stdout, stderr }
}

/**
 * Returns a function that runs `p2p`, asserts exit code 0 and resolves with its stdout.
 * @param options.includesStderr whether to append stderr to the result
 */
export function p2pRunner(options: Parameters<typeof p2p>[1] & { includesStderr?: boolean }) {
  return async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await p2p(args, options)
    assert.equal(code, 0, `p2p ${args.join(' ')}\n${stdout}${stderr}`)
    return options.includesStderr ? stdout + stderr : stdout
  }
}

/** Long enough for a busy machine, but shorter than the test timeout, which would not report the last result. */
const EVENTUALLY_MS = 120_000

/** Polls until the result satisfies the condition, or fails with the last result. Use it when there is no event to wait for. */
export async function eventually<T>(ask: () => Promise<T>, isEnough: (answer: T) => boolean): Promise<T> {
  const endsMs = performance.now() + EVENTUALLY_MS
  let last: T | undefined
  do {
    const askedMs = performance.now()
    last = await ask()
    if (isEnough(last)) return last
    // A poll that starts a process competes for CPU with the work it is waiting for, so poll at most half of the time.
    const pauseMs = Math.max(100, performance.now() - askedMs)
    await new Promise((again) => setTimeout(again, pauseMs))
  } while (performance.now() < endsMs)
  throw new Error(`Condition was never met. Last result: ${JSON.stringify(last, null, 1)}`)
}
