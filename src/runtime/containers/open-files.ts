import { existsSync, readFileSync } from 'node:fs'

const LIMITS_FILE = '/proc/self/limits'
/** The hard limit is systemd's. Some runtimes raise the soft limit to it. */
const USUAL = { soft: 65_536, hard: 524_288 }

/**
 * Returns a container's default limit of open files, as an entry of `Ulimits`. Docker's own is either 1,024, which a server exhausts, or a
 * billion, for which some programs reserve memory. It stays within the node's hard limit, which a rootless engine cannot exceed either.
 */
export function openFilesLimit(): { Name: string; Soft: number; Hard: number } {
  const limits = existsSync(LIMITS_FILE) ? readFileSync(LIMITS_FILE, 'utf8') : ''
  const own = Number(/^Max open files +\S+ +(\d+)/m.exec(limits)?.[1] ?? Infinity)
  return { Name: 'nofile', Soft: Math.min(USUAL.soft, own), Hard: Math.min(USUAL.hard, own) }
}
