import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { startChild } from './child-process.ts'
import { openSignalPipe } from './signal-pipe.ts'

/*
 * Windows has no execve. There, a supervisor runs the node as its child. To be replaced, the child writes the variables to add to its
 * environment to a file, as JSON, and exits. bin/p2p.cjs does the same. The supervisor belongs to the installed release, so this format
 * must not change.
 */
const RESTART_VARIABLE = 'P2P_RESTART_FILE'

/** Whether {@link replaceProcess} works. On Windows, `process.execve` exists but throws. */
export function canReplaceProcess(): boolean {
  return process.platform === 'win32' ? RESTART_VARIABLE in process.env : typeof process.execve === 'function'
}

/** Whether this process needs {@link supervise} to be replaceable. An IPC channel cannot be handed on, so it rules out a supervisor. */
export function needsSupervisor(): boolean {
  return process.platform === 'win32' && !canReplaceProcess() && process.send === undefined
}

/**
 * Replaces this process with a new Node.js process.
 * @param args arguments of Node.js; a supervisor reuses its own
 * @param added variables to add to the environment
 * @param node the binary to run; a supervisor reuses its own
 */
export function replaceProcess(args: readonly string[], added: Record<string, string>, node = process.execPath): never {
  if (process.platform === 'win32') {
    writeFileSync(process.env[RESTART_VARIABLE] as string, JSON.stringify(added))
    process.exit(0)
  }
  process.execve?.(node, [node, ...args], { ...process.env, ...added })
  throw new Error('Cannot replace this process with another release')
}

/**
 * Runs Node.js with these arguments, and again whenever that process calls {@link replaceProcess}.
 * @param restartFile a path that only this user can write to
 * @returns the exit code of the last process
 */
export async function supervise(args: readonly string[], restartFile: string): Promise<number> {
  const pipe = await openSignalPipe()
  let isStopping = false
  const forward = (signal: NodeJS.Signals): void => {
    isStopping = true
    pipe.send(signal)
  }
  for (const signal of ['SIGINT', 'SIGBREAK', 'SIGHUP'] as const) process.on(signal, () => forward(signal))
  for (let added = {}; ; added = JSON.parse(readFileSync(restartFile, 'utf8')) as object) {
    rmSync(restartFile, { force: true })
    const env = { ...process.env, ...added, [RESTART_VARIABLE]: restartFile }
    const child = startChild(process.execPath, [pipe.nodeOption, ...args], { stdio: 'inherit', env })
    const { code } = await child.exited
    if (isStopping || !existsSync(restartFile)) return code ?? 1
  }
}
