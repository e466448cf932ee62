import { statfs } from 'node:fs/promises'
import { availableParallelism, cpus, hostname, loadavg, totalmem, uptime } from 'node:os'
import { arch, availableMemory, constrainedMemory, memoryUsage, platform } from 'node:process'
import { interfaceFacts } from './interface-facts.ts'
import { lastKnown } from './last-known.ts'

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
    memory: lastKnown(memoryFacts),
    cpuPercent,
    loadAverage: () => loadavg() as [number, number, number],
    disk: diskFacts,
    networkInterfaces: interfaceFacts,
    uptimeSeconds: () => uptime(),
    processMemoryBytes: lastKnown(() => memoryUsage.rss()),
  }
}

/** Returns the machine's total and available memory. In a container with a memory limit, returns the container's figures instead. */
function memoryFacts(): { totalBytes: number; availableBytes: number } {
  // If there is no limit, the kernel returns 0 or a number that exceeds any real memory size.
  const limitBytes = constrainedMemory()
  const totalBytes = limitBytes > 0 ? Math.min(limitBytes, totalmem()) : totalmem()
  return { totalBytes, availableBytes: Math.min(availableMemory(), totalBytes) }
}

/** Returns the size and free space of the file system that holds a path. */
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
  const times = cpus().map((cpu) => cpu.times)
  const totalMs = times.reduce((sum, { user, nice, sys, idle, irq }) => sum + user + nice + sys + idle + irq, 0)
  return { busyMs: totalMs - times.reduce((sum, { idle }) => sum + idle, 0), totalMs }
}
