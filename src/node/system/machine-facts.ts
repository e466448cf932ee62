import type { InterfaceFact } from '../../base/net/interface-fact.ts'

/** Memory of the machine. `availableBytes` can be allocated without swapping. */
export interface MemoryFacts {
  totalBytes: number
  availableBytes: number
}

/** Size of a file system. `freeBytes` is available to ordinary users. */
export interface DiskFacts {
  totalBytes: number
  freeBytes: number
}

/**
 * Information about the machine that a node runs on, implemented in `platform/`. No function may start a process or block the event loop for
 * more than a millisecond.
 */
export interface MachineFacts {
  readonly hostname: string
  /** Node's `process.platform`: `linux`, `darwin`, `win32` … */
  readonly platform: string
  /** Node's `process.arch`: `x64`, `arm64` … */
  readonly arch: string
  readonly cpuCount: number
  memory(): MemoryFacts
  /** Returns usage of all CPUs since the previous call (or since start-up), from 0 to 100. */
  cpuPercent(): number
  /** Returns the 1, 5 and 15 minute load averages. Always zero on Windows. */
  loadAverage(): [number, number, number]
  disk(path: string): Promise<DiskFacts>
  networkInterfaces(): InterfaceFact[]
  /** Returns the seconds since the machine booted. */
  uptimeSeconds(): number
  /** Returns the ID that Linux gives each boot. */
  bootId?(): Promise<string | undefined>
  /** Resident memory of this process, in bytes. */
  processMemoryBytes(): number
}
