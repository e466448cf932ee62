import { readdirSync, readFileSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { platform } from 'node:process'

/** Byte counts since an arbitrary point in time. Only differences are meaningful. */
export interface NetworkCounters {
  receivedBytes: number
  sentBytes: number
}

export interface DiskCounters {
  readBytes: number
  writtenBytes: number
}

/** Reads how many bytes the machine has transferred. A result is undefined if the operating system has no such counter. */
export interface IoCounters {
  network(): Promise<NetworkCounters | undefined>
  disk(): Promise<DiskCounters | undefined>
  processCount(): Promise<number | undefined>
}

/** Names of interfaces whose traffic is local or also counted elsewhere: loopback, container veths, bridges and tunnels. */
const CARRIED_ELSEWHERE =
  /^(?:lo|veth|docker|br-|virbr|bridge|utun|tun|tap|wg|tailscale|zt|ppp|ipsec|gif|stf|awdl|llw|anpi|vmenet|vEthernet|isatap|Teredo)|\bvpn\b|wireguard/i

/**
 * Reads the machine's I/O counters. On Linux they come from files, which take 0.1 ms to read. macOS needs a slow library, which is
 * never loaded on Linux. On Windows they are unknown, because that library would start PowerShell for every interface and reading.
 */
export function createIoCounters(): IoCounters {
  if (platform === 'win32') return { network: unknown, disk: unknown, processCount: unknown }
  return platform === 'linux' ? linuxCounters() : otherCounters
}

const unknown = async (): Promise<undefined> => undefined

const linuxCounters = (): IoCounters => {
  let known = { names: '', counted: [] as readonly string[] }
  /** Recomputes the selection when the set of interfaces changes. */
  const counted = (current: readonly string[]): readonly string[] => {
    const names = current.join()
    if (names !== known.names) known = { names, counted: countedInterfaces(current, entriesOfInterface) }
    return known.counted
  }
  return {
    async network() {
      // This runs every second, and a trip to the thread pool would cost more than the read.
      return parseNetDev(readFileSync('/proc/net/dev', 'utf8'), counted)
    },
    ...linuxOthers,
  }
}

function entriesOfInterface(name: string): readonly string[] {
  try {
    return readdirSync(`/sys/class/net/${name}`)
  } catch {
    return []
  }
}

const linuxOthers: Omit<IoCounters, 'network'> = {
  async disk() {
    return parseDiskStats(readFileSync('/proc/diskstats', 'utf8'))
  },
  async processCount() {
    return (await readdir('/proc')).filter((name) => /^\d+$/.test(name)).length
  },
}

const otherCounters: IoCounters = {
  async network() {
    const { networkStats } = await import('systeminformation')
    const all = (await networkStats('*')).filter(({ iface }) => isCountedByName(iface))
    return {
      receivedBytes: all.reduce((sum, { rx_bytes: bytes }) => sum + bytes, 0),
      sentBytes: all.reduce((sum, { tx_bytes: bytes }) => sum + bytes, 0),
    }
  },
  async disk() {
    const { fsStats } = await import('systeminformation')
    // The result is null if the operating system has no such counter.
    const stats = (await fsStats()) as { rx: number; wx: number } | null
    return stats ? { readBytes: stats.rx, writtenBytes: stats.wx } : undefined
  },
  // On these systems, counting processes would require running an external program.
  processCount: unknown,
}

/**
 * @param text contents of `/proc/net/dev` (proc_net(5)); the first number after the name is bytes received, and the ninth is bytes sent
 * @param counted selects the interfaces to count
 */
export function parseNetDev(text: string, counted: (names: readonly string[]) => readonly string[]): NetworkCounters {
  const lines = text.split('\n').flatMap((line) => {
    const match = /^\s*([^\s:]+):\s*(\d.*)$/.exec(line)
    return match ? [{ name: match[1] as string, numbers: (match[2] as string).trim().split(/\s+/).map(Number) }] : []
  })
  const names = new Set(counted(lines.map(({ name }) => name)))
  const counters = { receivedBytes: 0, sentBytes: 0 }
  for (const { name, numbers } of lines) {
    if (!names.has(name)) continue
    counters.receivedBytes += numbers[0] ?? 0
    counters.sentBytes += numbers[8] ?? 0
  }
  return counters
}

const SECTOR_BYTES = 512
/** Matches the names of whole disks. Partitions and volumes are excluded, because their I/O is already counted for the disk. */
const WHOLE_DISK = /^([shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)$/

/** @param text `/proc/diskstats` (Documentation/admin-guide/iostats.rst of the kernel): fields 6 and 10 are sectors read and written */
export function parseDiskStats(text: string): DiskCounters {
  const counters = { readBytes: 0, writtenBytes: 0 }
  for (const line of text.split('\n')) {
    const fields = line.trim().split(/\s+/)
    if (!WHOLE_DISK.test(fields[2] ?? '')) continue
    counters.readBytes += Number(fields[5] ?? 0) * SECTOR_BYTES
    counters.writtenBytes += Number(fields[9] ?? 0) * SECTOR_BYTES
  }
  return counters
}

/** Selects interfaces by name alone, for systems that provide no other information. */
function isCountedByName(name: string): boolean {
  return !CARRIED_ELSEWHERE.test(name)
}

/**
 * Selects the interfaces whose counters add up to the machine's traffic, counting each byte once. Traffic on a bond, VLAN, bridge or tunnel
 * also passes through a physical interface, so only physical interfaces are counted. The exception is a system without physical interfaces,
 * such as a container.
 * @param entriesOf lists the files in `/sys/class/net/<name>` (kernel Documentation/ABI/testing/sysfs-class-net)
 */
export function countedInterfaces(names: readonly string[], entriesOf: (name: string) => readonly string[]): string[] {
  const entries = new Map(names.map((name) => [name, entriesOf(name)]))
  const isHardware = (name: string): boolean => entries.get(name)?.includes('device') === true
  const hasPrefix = (name: string, prefix: string): string[] =>
    (entries.get(name) ?? []).filter((entry) => entry.startsWith(prefix)).map((entry) => entry.slice(prefix.length))
  // Skip an interface that sits below another hardware interface, because the same bytes would be counted twice. This occurs with switch chips
  // and with accelerated networking in the cloud.
  const hardware = names.filter((name) => isHardware(name) && !hasPrefix(name, 'upper_').some(isHardware))
  if (hardware.length > 0) return hardware
  return names.filter((name) => isCountedByName(name) && hasPrefix(name, 'lower_').length === 0)
}
