import { setTimeout as sleep } from 'node:timers/promises'
import {
  childrenOf,
  familyOf,
  isShell,
  isStillRunning,
  membersOf,
  type ProcessStat,
  statOf,
} from './linux-processes.ts'

const CHECK_MS = 50

/** How to stop a process group gracefully. */
export interface StopRule {
  signal: NodeJS.Signals
  timeoutMs: number
  /** Whether the group's leader is bubblewrap. */
  isWrapped: boolean
}

/**
 * Sends the stop signal to a program's main process, which then stops its children in its own order. Another process gets the signal if its
 * parent is a shell, because a shell does not pass it on, or once its parent has exited. After half of the timeout, all the others get it. No
 * process gets it twice, and the commands that the program starts in order to shut down do not get it.
 * @returns when no process is left to signal
 */
export async function stopProgram(pid: number, { signal, timeoutMs, isWrapped }: StopRule): Promise<void> {
  const processes = process.platform === 'linux' ? await processesOf(pid, isWrapped) : new Map<number, ProcessStat>()
  if (processes.size === 0) return signalProgram(pid, signal, isWrapped)
  const signalled = new Set<number>()
  const send = (target: number): void => {
    if (signalled.has(target)) return
    signalled.add(target)
    // A shell's children are listed before the signal can kill it.
    const children = isShell(target) ? childrenOf(target) : []
    signalTo(target, signal)
    for (const child of children) send(child)
  }
  const isRunning = async (target: number): Promise<boolean> => {
    const stat = processes.get(target)
    return stat !== undefined && isStillRunning(target, stat)
  }
  const lateMs = performance.now() + timeoutMs / 2
  for (const waiting = new Map(processes); ; await sleep(CHECK_MS)) {
    const isLate = performance.now() >= lateMs
    for (const [each, { parent }] of waiting) {
      if (signalled.has(each) || !(await isRunning(each))) waiting.delete(each)
      else if (isLate || !(await isRunning(parent))) send(each)
    }
    if (waiting.keys().every((each) => signalled.has(each))) return
  }
}

/** Lists the processes of a program, without those of its sandbox. */
async function processesOf(pid: number, isWrapped: boolean): Promise<Map<number, ProcessStat>> {
  const found = new Map<number, ProcessStat>()
  for await (const each of isWrapped ? (await familyOf(pid)).slice(2) : membersOf(pid)) {
    const stat = await statOf(each)
    if (stat) found.set(each, stat)
  }
  return found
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
