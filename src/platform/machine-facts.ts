import { existsSync, readFileSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { availableParallelism, type CpuInfo, cpus, freemem, hostname, loadavg, totalmem, uptime } from 'node:os'
import { arch, availableMemory, constrainedMemory, memoryUsage, platform } from 'node:process'
import { interfaceFacts } from './interface-facts.ts'
import { lastKnown } from './last-known.ts'
import { bootId } from './boot-facts.ts'

/** Finding the memory limit takes several files, and it rarely changes. */
const READINGS_PER_LIMIT = 30
const TICK_MS = 10

export type MachineFacts = ReturnType<typeof createMachineFacts>

/**
 * Returns functions that read information about this machine. They all use Node.js APIs and take less than a millisecond. Each call to
 * `createMachineFacts` creates a separate meter for `cpuPercent`.
 */
export function createMachineFacts() {
  const cpuPercent = createCpuMeter()
  return {
    hostname: hostname(),
    platform,
    arch,
    cpuCount: availableParallelism(),
    memory: lastKnown(createMemoryMeter()),
    cpuPercent,
    /** Returns the 1, 5 and 15 minute load averages. Always zero on Windows. */
    loadAverage: () => loadavg() as [number, number, number],
    disk: diskFacts,
    networkInterfaces: interfaceFacts,
    bootId,
    uptimeSeconds: () => uptime(),
    processMemoryBytes: lastKnown(() => memoryUsage.rss()),
  }
}

/** Returns a function that reads the machine's total and available memory, or the container's if that has a memory limit. */
function createMemoryMeter(): () => { totalBytes: number; availableBytes: number } {
  let readings = 0
  let totalBytes = 0
  let isLimited = false
  return () => {
    if (readings % READINGS_PER_LIMIT === 0) {
      // If there is no limit, the kernel returns 0 or a number that exceeds any real memory size.
      const limitBytes = constrainedMemory()
      const machineBytes = totalmem()
      isLimited = limitBytes > 0 && limitBytes < machineBytes
      totalBytes = isLimited ? limitBytes : machineBytes
    }
    readings++
    return { totalBytes, availableBytes: Math.min(isLimited ? availableMemory() : freemem(), totalBytes) }
  }
}

/** Returns the size and free space of the file system that holds a path. `freeBytes` is available to ordinary users. */
export async function diskFacts(path: string): Promise<{ totalBytes: number; freeBytes: number }> {
  const { bsize, blocks, bavail } = await statfs(path)
  return { totalBytes: blocks * bsize, freeBytes: bavail * bsize }
}

interface CpuTimes {
  busyMs: number
  totalMs: number
}

/**
 * @param read returns the CPU times since boot; replaced in tests
 * @returns a function that returns the usage of all CPUs since its previous call, from 0 to 100. It repeats the previous value if the counters
 * have not advanced.
 */
export function createCpuMeter(read: () => CpuTimes = lastKnown(readCpuTimes)): () => number {
  let previous = read()
  let percent = 0
  return () => {
    const current = read()
    const totalMs = current.totalMs - previous.totalMs
    if (totalMs > 0) {
      percent = Math.min(100, Math.max(0, (100 * (current.busyMs - previous.busyMs)) / totalMs))
      previous = current
    }
    return percent
  }
}

function readCpuTimes(): CpuTimes {
  const times = linuxCpuTimes() ?? cpus().map((cpu) => cpu.times)
  const totalMs = times.reduce((sum, { user, nice, sys, idle, irq }) => sum + user + nice + sys + idle + irq, 0)
  return { busyMs: totalMs - times.reduce((sum, { idle }) => sum + idle, 0), totalMs }
}

/** Reads the sum over all CPUs (proc_stat(5)). `cpus()` also reads the model and the frequency of each. */
function linuxCpuTimes(): CpuInfo['times'][] | undefined {
  if (platform !== 'linux' || !existsSync('/proc/stat')) return undefined
  const [, ...ticks] = readFileSync('/proc/stat', 'utf8').split(/\s+/, 7)
  const [user = 0, nice = 0, sys = 0, idle = 0, , irq = 0] = ticks.map((count) => Number(count) * TICK_MS)
  return [{ user, nice, sys, idle, irq }]
}
