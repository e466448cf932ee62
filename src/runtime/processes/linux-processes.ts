import { closeSync, openSync, read, readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { promisify } from 'node:util'

/** Unit of CPU time in /proc. It is 1/USER_HZ, and USER_HZ is 100 on every Linux that Node.js supports (time(7)). */
const TICK_MS = 10
const KIB = 1_024
/**
 * If the total resident memory exceeds this size, shared memory is estimated rather than measured. Measuring makes the kernel walk every page
 * of each process.
 */
const COUNTED_BYTES_MAX = 8 * KIB ** 3
/** Maximum number of processes that are counted for one service. */
const PROCESSES_MAX = 256
/** Number of processes that a scan of /proc examines in one turn of the event loop. This takes about a millisecond. */
const PROCESSES_PER_TURN = 64
/** Each read takes a turn of the event loop, which is long on a busy node. An exit is reported only after the scan. */
const CONCURRENT_READS = 16

export interface ProcessStat {
  /** Start time in ticks since boot. Distinguishes the process from an earlier one with the same PID. */
  startTicks: number
  cpuMs: number
  parent: number
  group: number
  /** Whether the process has exited, and its parent has not reaped it. */
  isZombie: boolean
}

/**
 * Reads /proc/pid/stat (proc(5)).
 * @returns undefined if the process has exited
 */
export async function statOf(pid: number): Promise<ProcessStat | undefined> {
  const text = readCounters(`${pid}/stat`)
  if (text === undefined) return undefined
  // The second field is the process name in parentheses, which may contain any character, so split only the text after it.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ', 20)
  const field = (number: number): number => Number(fields[number - 3]) || 0
  return {
    startTicks: field(22),
    cpuMs: (field(14) + field(15)) * TICK_MS,
    parent: field(4),
    group: field(5),
    isZombie: fields[0] === 'Z' || fields[0] === 'X',
  }
}

/** Whether the process that had this start time is still running. */
export async function isStillRunning(pid: number, { startTicks }: Pick<ProcessStat, 'startTicks'>): Promise<boolean> {
  const stat = await statOf(pid)
  return stat?.startTicks === startTicks && !stat.isZombie
}

/** Whether a process is a shell, including one that runs a script. */
export function isShell(pid: number): boolean {
  return /^([^\0]*\/)?((a|ba|da|k|mk|z)?sh|busybox)\0/.test(readCounters(`${pid}/cmdline`) ?? '')
}

/**
 * Returns the combined memory usage of processes. Shared memory is counted only once. Examples are a database's buffers, and the pages that a
 * forked worker shares with its parent.
 */
export async function memoryOf(pids: readonly number[]): Promise<number> {
  const found = await Promise.all(pids.map(residentOf))
  const resident = found.filter((memory) => memory !== undefined)
  const sum = (of: (memory: ResidentMemory) => number): number => resident.reduce((total, each) => total + of(each), 0)
  const estimated = sum(({ own }) => own) + Math.max(0, ...resident.map(({ shared }) => shared))
  if (sum(({ own, shared }) => own + shared) > COUNTED_BYTES_MAX) return estimated
  const parts = await Promise.all(pids.map(proportionalOf))
  const known = parts.filter((part) => part !== undefined)
  return known.length === resident.length ? known.reduce((total, part) => total + part, 0) : estimated
}

interface ResidentMemory {
  /** Includes what is in swap, so that limits hold on a machine that has some. */
  own: number
  /** File mappings and shared memory, which other processes may also have mapped. */
  shared: number
}

/** Reads /proc/pid/status (proc_pid_status(5)). */
export async function residentOf(pid: number): Promise<ResidentMemory | undefined> {
  const text = readCounters(`${pid}/status`)
  if (text === undefined) return undefined
  return {
    own: sizeIn(text, 'RssAnon') + sizeIn(text, 'VmSwap'),
    shared: sizeIn(text, 'RssFile') + sizeIn(text, 'RssShmem'),
  }
}

/** Reads the proportional set size, which divides each page among the processes that share it (proc_pid_smaps(5)). */
async function proportionalOf(pid: number): Promise<number | undefined> {
  const text = await readFile(`/proc/${pid}/smaps_rollup`, 'utf8').catch(() => undefined)
  return text === undefined ? undefined : sizeIn(text, 'Pss') + sizeIn(text, 'SwapPss')
}

/** Sizes are in KiB regardless of the page size. */
function sizeIn(text: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s*(\\d+) kB`, 'm').exec(text)?.[1] ?? 0) * KIB
}

/** Returns the ID that a process has in its own PID namespace, or undefined if the process has exited. */
export async function innerPidOf(pid: number): Promise<string | undefined> {
  return /^NSpid:\s+\d+.*\s(\d+)$/m.exec(readCounters(`${pid}/status`) ?? '')?.[1]
}

/** Reads /proc/pid/cgroup (cgroups(7)). The text is empty if the process has exited. */
export function controlGroupsOf(pid: number): string {
  return readCounters(`${pid}/cgroup`) ?? ''
}

/** Lists a process and its descendants. */
export async function familyOf(pid: number): Promise<number[]> {
  const family = [pid]
  for (let i = 0; i < family.length && family.length < PROCESSES_MAX; i++)
    family.push(...childrenOf(family[i] as number))
  return family
}

export function childrenOf(pid: number): number[] {
  return (readCounters(`${pid}/task/${pid}/children`) ?? '').split(' ').filter(Boolean).map(Number)
}

/** Whether a process group has any live members. Zombies are ignored, because a container may never reap them. */
export async function isGroupAlive(group: number): Promise<boolean> {
  try {
    process.kill(-group, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
  if (process.platform !== 'linux') return true
  return !(await membersOf(group).next()).done
}

/** Lists the live members of a process group. */
export async function* membersOf(group: number): AsyncGenerator<number> {
  for await (const pid of allProcesses()) {
    const stat = await statOf(pid)
    if (stat?.group === group && !stat.isZombie) yield pid
  }
}

/** Finds processes by the value of an environment variable. Skips processes whose environment this user cannot read. */
export async function processesWith(
  variable: string,
  isNeeded: (value: string, pid: number) => boolean,
): Promise<number[]> {
  const prefix = `${variable}=`
  const found: number[] = []
  const pids = allProcesses()
  const scan = async (): Promise<void> => {
    const buffer = Buffer.allocUnsafe(16 * KIB)
    for await (const pid of pids) {
      const environment = await environmentOf(pid, buffer).catch(() => undefined)
      const value = environment?.split('\0').find((entry) => entry.startsWith(prefix))
      if (value !== undefined && isNeeded(value.slice(prefix.length), pid)) found.push(pid)
    }
  }
  await Promise.all(Array.from({ length: CONCURRENT_READS }, scan))
  return found
}

async function* allProcesses(): AsyncGenerator<number> {
  const names = (await readdir('/proc').catch(() => [])).filter((name) => /^\d+$/.test(name))
  for (const [index, name] of names.entries()) {
    if (index % PROCESSES_PER_TURN === 0) await nextTurn()
    yield Number(name)
  }
}

const readInto = promisify(read)

/** Reading a process's memory can wait for a disk, so only the read itself goes through the thread pool. */
async function environmentOf(pid: number, buffer: Buffer): Promise<string> {
  const fd = openSync(`/proc/${pid}/environ`, 'r')
  try {
    const parts: Buffer[] = []
    for (;;) {
      const { bytesRead } = await readInto(fd, buffer, 0, buffer.length, null)
      parts.push(Buffer.from(buffer.subarray(0, bytesRead)))
      if (bytesRead < buffer.length) return Buffer.concat(parts).toString()
    }
  } finally {
    closeSync(fd)
  }
}

/** Reads a file that the kernel fills from its counters. That takes microseconds, and a tenth of the CPU time of a trip to the thread pool. */
function readCounters(path: string): string | undefined {
  try {
    return readFileSync(`/proc/${path}`, 'utf8')
  } catch {
    return undefined
  }
}
