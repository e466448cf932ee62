import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import type { TestContext } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { CliContext } from '../../../src/client/context.ts'
import type { NodeRunner } from '../../../src/client/node-runner.ts'
import { runCli } from '../../../src/cli/index.ts'

/** 2026-01-02 03:04:05 UTC. */
export const NOW_MS = Date.UTC(2026, 0, 2, 3, 4, 5)

export interface Outcome {
  code: number
  output: string
  stderr: string
}

/** A simulated user who runs commands with a private working directory and home directory. */
export interface FakeUser {
  folder: string
  home: string
  environment: Record<string, string | undefined>
  /** Input typed at each prompt. If empty, stdin is not a terminal. */
  typed: string[]
  /** Keys to press, one each time the command pauses. */
  keys: string[]
  nowMs: number
  /** Terminal size for stdout. Undefined means a pipe. */
  terminal: { columns: number; rows: number } | undefined
  /** Terminal size for stderr. Undefined means a pipe. */
  stderrTerminal: { columns: number; rows: number } | undefined
  /** Contents of stdin when it is not a terminal. */
  piped: string | undefined
  context: Partial<NodeRunner>
  toParent: object[] | undefined
  stop: AbortController
  run(...argv: string[]): Promise<Outcome>
}

export function fakeUser(t: TestContext): FakeUser {
  const root = mkdtempSync(join(tmpdir(), 'p2p-cli-'))
  t.after(() => rmSync(root, { recursive: true }))
  const user: FakeUser = {
    folder: root,
    home: join(root, 'home'),
    environment: {},
    typed: [],
    keys: [],
    nowMs: NOW_MS,
    terminal: undefined,
    stderrTerminal: undefined,
    piped: undefined,
    context: {},
    toParent: undefined,
    stop: new AbortController(),
    async run(...argv) {
      const said = { output: '', stderr: '' }
      const code = await runCli(hostOf(user, argv, said))
      return { code, ...said }
    },
  }
  return user
}

function hostOf(user: FakeUser, argv: string[], said: { output: string; stderr: string }): CliContext {
  const input = new PassThrough()
  const typed = [...user.typed]
  const isTTY = typed.length + user.keys.length > 0
  if (user.piped !== undefined) input.end(user.piped)
  const { toParent } = user
  return {
    argv,
    environment: user.environment,
    workingDirectory: user.folder,
    homeDirectory: user.home,
    platform: process.platform,
    input: Object.assign(input, { isTTY, setRawMode: () => input }),
    output: { write: (text) => void (said.output += text), ...(user.terminal && { isTTY: true, ...user.terminal }) },
    stderr: {
      ...(user.stderrTerminal && { isTTY: true, ...user.stderrTerminal }),
      write(text) {
        said.stderr += text
        // Output without a trailing newline is a prompt, so answer it.
        if (isTTY && /(: |\] )$/.test(String(text))) input.write(typed.shift() ?? '\u0004')
      },
    },
    wallMs: () => user.nowMs,
    pause: async (durationMs, signal) => {
      user.nowMs += durationMs
      const key = user.keys.shift()
      if (key !== undefined) input.write(key)
      await setImmediate(undefined, { signal })
    },
    interruption: () => ({ signal: user.stop.signal, dispose: () => {} }),
    sendToParent: toParent && ((message) => void toParent.push(message)),
    load: (part) => part(),
    loadNodeRunner: async () => ({
      keepOutOfRepository: async () => {},
      runNode: () => Promise.reject(new Error('no node expected')),
      runSelectedRelease: async () => {},
      requestReload: () => Promise.reject(new Error('no reload expected')),
      createStorageTools: () => {
        throw new Error('no storage tools expected')
      },
      ...user.context,
    }),
  }
}
