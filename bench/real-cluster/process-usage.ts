import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

/** Returns the user and system CPU time of a process in milliseconds (proc_pid_stat(5), fields 14 and 15). */
export function cpuMs(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  // The command name, in parentheses, may contain spaces.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return ((Number(fields[11]) + Number(fields[12])) * 1_000) / ticksPerSecond()
}

/** Also returns the CPU time of the children that a process has waited for (fields 16 and 17). One that has exited has none. */
export function usageWithChildren(pid: number): { program: string; ownMs: number; childrenMs: number } {
  const stat = ifPresent(() => readFileSync(`/proc/${pid}/stat`, 'utf8'))
  const [, program = '', rest = ''] = /\((.*)\) (.*)/.exec(stat) ?? []
  const [user = 0, system = 0, childrenUser = 0, childrenSystem = 0] = rest.split(' ').slice(11).map(Number)
  const tickMs = 1_000 / ticksPerSecond()
  return { program, ownMs: (user + system) * tickMs, childrenMs: (childrenUser + childrenSystem) * tickMs }
}

/** Returns the CPU time that the whole machine has used, including time that its hypervisor took (proc_stat(5)). */
export function machineCpuMs(): number {
  const [, ...columns] = readFileSync('/proc/stat', 'utf8').split(/\s+/, 9).map(Number)
  const [idle = 0, waiting = 0] = columns.slice(3)
  return ((columns.reduce((sum, column) => sum + column) - idle - waiting) * 1_000) / ticksPerSecond()
}

/** Resident memory, bytes. */
export function residentBytes(pid: number): number {
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1_024
}

/** The most resident memory that the process has ever had, bytes. */
export function peakResidentBytes(pid: number): number {
  return Number(/^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1_024
}

/** Memory that no other process shares, bytes. */
export function privateBytes(pid: number): number {
  const sizes = readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8').matchAll(/^Private_(?:Clean|Dirty):\s+(\d+) kB$/gm)
  return [...sizes].reduce((sum, [, kb]) => sum + Number(kb) * 1_024, 0)
}

/** Returns the CPU time of a process's live threads, which is more precise than {@link cpuMs}, and how often they were scheduled. */
export function threadUsage(pid: number): { cpuMs: number; wakeUps: number } {
  const usage = { cpuMs: 0, wakeUps: 0 }
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const stat = ifPresent(() => readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'))
    const [runNs = 0, , slices = 0] = stat.split(' ').map(Number)
    usage.cpuMs += runNs / 1e6
    usage.wakeUps += slices
  }
  return usage
}

/** Returns the number of established TCP connections of each process. All must be in this network namespace. */
export function connectionCounts(pids: readonly number[]): number[] {
  const rows = ['tcp', 'tcp6'].flatMap((table) =>
    ifPresent(() => readFileSync(`/proc/net/${table}`, 'utf8')).split('\n'),
  )
  const fields = rows.map((row) => row.trim().split(/\s+/))
  const established = new Set(fields.filter((row) => row[3] === '01').map((row) => `socket:[${row[9]}]`))
  return pids.map(
    (pid) =>
      readdirSync(`/proc/${pid}/fd`).filter((fd) =>
        established.has(ifPresent(() => readlinkSync(`/proc/${pid}/fd/${fd}`))),
      ).length,
  )
}

/** Entries of /proc can disappear between listing and reading. */
function ifPresent(read: () => string): string {
  try {
    return read()
  } catch {
    return ''
  }
}

let ticks: number | undefined

function ticksPerSecond(): number {
  ticks ??= Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }))
  return ticks
}
