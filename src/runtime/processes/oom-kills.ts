import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { controlGroupsOf } from './linux-processes.ts'

/** Counts every process that the kernel has killed for lack of memory, including those that exceeded a limit. */
export const MACHINE_KILL_COUNTER = '/proc/vmstat'

/** Returns the file that counts such kills most precisely for a process, or for the directory of a cgroup v2. */
export function killCounterOf(target: number | string): string {
  if (typeof target === 'string') return join(target, 'memory.events')
  const groups = controlGroupsOf(target)
  const version1 = /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(groups)?.[1]
  const path =
    version1 === undefined
      ? join('/sys/fs/cgroup', /^0::(.*)$/m.exec(groups)?.[1] ?? '', 'memory.events')
      : join('/sys/fs/cgroup/memory', version1, 'memory.oom_control')
  return existsSync(path) ? path : MACHINE_KILL_COUNTER
}

/** Reads a counter. Only cgroup v2 can rule out that a group has reached its own limit. @returns undefined if the group has been removed */
export function readKills(counter: string): { count: number; mayBeAtLimit: boolean } | undefined {
  try {
    const text = readFileSync(counter, 'utf8')
    return { count: Number(/^oom_kill (\d+)$/m.exec(text)?.[1] ?? 0), mayBeAtLimit: !/^oom 0$/m.test(text) }
  } catch {
    return undefined
  }
}
