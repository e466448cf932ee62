import { familyOf } from './linux-processes.ts'

/** How to stop a process group gracefully. */
export interface StopRule {
  signal: NodeJS.Signals
  timeoutMs: number
  /** Whether the group's leader is bubblewrap. */
  isWrapped: boolean
}

/** Sends a signal to all processes of a program, but not to its sandbox, which would exit immediately and kill everything in it. */
export async function signalProgram(pid: number, signal: NodeJS.Signals, isWrapped: boolean): Promise<void> {
  if (!isWrapped) return signalTo(-pid, signal)
  // The process tree is: bwrap → first process of the sandbox → the program.
  const [, init, ...inside] = await familyOf(pid)
  for (const each of inside.length > 0 ? inside : [init ?? pid]) signalTo(each, signal)
}

/** Sends SIGHUP to the program itself rather than to the whole group, because the signal would kill the program's child processes. */
export async function hangUpProgram(pid: number, isWrapped: boolean): Promise<void> {
  const program = isWrapped ? (await familyOf(pid))[2] : pid
  if (program !== undefined) signalTo(program, 'SIGHUP')
}

export function signalTo(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal)
  } catch {
    // The process has already exited.
  }
}
