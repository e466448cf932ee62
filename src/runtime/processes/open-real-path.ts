import { closeSync, openSync, readlinkSync } from 'node:fs'

/** Opens a file of any type without reading it (open(2)). Node.js has no constant for it. */
const O_PATH = 0o10000000

/** Opens a path that has been checked to contain no links. @throws {Error} if it contains one now */
export function openRealPath(path: string): number {
  const descriptor = openSync(path, O_PATH)
  if (readlinkSync(`/proc/self/fd/${descriptor}`) === path) return descriptor
  closeSync(descriptor)
  throw new Error(`${path} was moved or replaced while it was being opened`)
}
