import { readdir, readFile } from 'node:fs/promises'
import { setTimeout as pause } from 'node:timers/promises'
import { ServiceError, z } from 'p2p-core/service'

export const Processes = z.object({
  count: z.number().describe('Number of processes visible to this node'),
  by_cpu: z.array(z.object({ pid: z.number(), name: z.string(), cpu_percent: z.number(), memory_bytes: z.number() })),
  by_memory: z.array(
    z.object({ pid: z.number(), name: z.string(), cpu_percent: z.number(), memory_bytes: z.number() }),
  ),
})

const PROCESSES_MAX = 4_096
/** Interval between the two CPU time samples from which `cpu_percent` is calculated. */
const SAMPLE_MS = 250
/** Number of concurrent reads: enough to be fast without starving the node's other file I/O. */
const READS_AT_ONCE = 32
/** Units of `utime` and `stime`: USER_HZ, 100 on every Linux that Node supports (time(7)). */
const TICKS_PER_SECOND = 100

interface ProcessSample {
  pid: number
  /** Start time, which distinguishes the process from an earlier one with the same PID. */
  startTicks: number
  name: string
  cpuTicks: number
}

/**
 * Returns the top processes by CPU and memory. Command lines are omitted because they often contain passwords.
 * @throws {ServiceError} NOT_SUPPORTED on systems other than Linux, where Node.js cannot list processes without spawning one
 */
export async function processes(top: number, signal: AbortSignal): Promise<z.infer<typeof Processes>> {
  if (process.platform !== 'linux') {
    throw new ServiceError(
      'NOT_SUPPORTED',
      `Listing processes is only supported on Linux; this node runs on ${process.platform}`,
    )
  }
  const before = new Map((await sampleAll(signal)).map((sample) => [idOf(sample), sample.cpuTicks]))
  const beforeMs = performance.now()
  await pause(SAMPLE_MS, undefined, { signal })
  const samples = await sampleAll(signal)
  const seconds = (performance.now() - beforeMs) / 1_000
  const all = await inBatches(samples, signal, async (sample) => {
    const { pid, name, cpuTicks } = sample
    // A process that started between the samples used all its CPU time within the interval.
    const ticks = cpuTicks - (before.get(idOf(sample)) ?? 0)
    const cpuPercent = (100 * ticks) / TICKS_PER_SECOND / seconds
    return { pid, name, cpu_percent: Math.round(cpuPercent * 10) / 10, memory_bytes: await residentBytes(pid) }
  })
  return {
    count: all.length,
    by_cpu: all.toSorted((a, b) => b.cpu_percent - a.cpu_percent || b.memory_bytes - a.memory_bytes).slice(0, top),
    by_memory: all.toSorted((a, b) => b.memory_bytes - a.memory_bytes).slice(0, top),
  }
}

async function sampleAll(signal: AbortSignal): Promise<ProcessSample[]> {
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).slice(0, PROCESSES_MAX)
  const samples = await inBatches(pids, signal, async (pid) => parseStat(await readProc(`/proc/${pid}/stat`)))
  return samples.filter((sample) => sample !== undefined)
}

/** Parses the PID, name, start time and CPU time from /proc/<pid>/stat (proc_pid_stat(5)). The name may contain spaces and parentheses. */
export function parseStat(stat: string): ProcessSample | undefined {
  const match = /^(\d+) \((.*)\) \S (.*)$/s.exec(stat)
  if (!match) return undefined
  const [, pid, name = '', rest = ''] = match
  // Index 0 is field 4 in the man page, where utime is field 14, stime 15 and starttime 22.
  const fields = rest.split(' ').map(Number)
  const utime = fields[10] ?? 0
  const stime = fields[11] ?? 0
  const startTicks = fields[18] ?? 0
  return { pid: Number(pid), name, startTicks, cpuTicks: utime + stime }
}

function idOf({ pid, startTicks }: ProcessSample): string {
  return `${pid} ${startTicks}`
}

/** Returns 0 for kernel threads and processes that have exited. */
async function residentBytes(pid: number): Promise<number> {
  const status = await readProc(`/proc/${pid}/status`)
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) * 1_024
}

/** Returns an empty string if the process has exited. */
function readProc(path: string): Promise<string> {
  return readFile(path, 'utf8').catch(() => '')
}

async function inBatches<T, R>(items: T[], signal: AbortSignal, work: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = []
  for (let from = 0; from < items.length; from += READS_AT_ONCE) {
    signal.throwIfAborted()
    results.push(...(await Promise.all(items.slice(from, from + READS_AT_ONCE).map(work))))
  }
  return results
}
