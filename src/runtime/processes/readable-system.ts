import { readdir, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { type Confinement, type ForeignPaths, isShown, sandboxView } from './sandbox-view.ts'
import { restrictedSystemPaths, systemPaths } from './system-paths.ts'

/** What packages read to learn about the machine. The rest of `/proc` leads to the files and variables of other processes. */
const MACHINE_FACTS = [
  ...['cpuinfo', 'loadavg', 'meminfo', 'stat', 'uptime', 'version'].map((name) => `/proc/${name}`),
  ...['cgroup', 'exe', 'limits', 'maps', 'mountinfo', 'stat', 'status'].map((name) => `/proc/self/${name}`),
  ...['null', 'random', 'urandom', 'zero'].map((name) => `/dev/${name}`),
]
const MACOS_PATHS = ['/System/Library', '/Library/Fonts']
/** The permission model follows links, and Debian has this one to a directory of private keys. */
const LINKS_TO_PRIVATE = ['/usr/lib/ssl/private']

/**
 * Lists the system's files that a sandbox would show, for the Node.js permission model. That model cannot make exceptions, so a directory with
 * a hidden path is replaced by its other entries.
 */
export async function readableSystemPaths(confinement: Confinement, foreign: ForeignPaths): Promise<string[]> {
  if (process.platform === 'win32') return []

  const { mounts } = sandboxView(confinement, foreign, await restrictedSystemPaths(false))
  const hidden = [...mounts.filter(({ kind }) => kind === 'hidden').map(({ path }) => path), ...LINKS_TO_PRIVATE]
  const hasHidden = (real: string): boolean => hidden.some((path) => path !== real && path.startsWith(`${real}/`))
  const roots = systemPaths().shown
  const realRoots = await Promise.all(roots.map((root) => realpath(root).catch(() => root)))

  const partsOf = async (path: string, real: string): Promise<string[]> => {
    if (!hasHidden(real)) return isShown(mounts, real) ? [path] : []

    const entries = await readdir(real, { withFileTypes: true }).catch(() => [])
    const parts = entries.map(async (entry) => {
      if (!entry.isSymbolicLink()) return partsOf(join(path, entry.name), join(real, entry.name))

      const target = await realpath(join(real, entry.name)).catch(() => '/')
      const isSafe = realRoots.some((root) => isWithin(target, root)) && !hasHidden(target) && isShown(mounts, target)
      return isSafe ? [join(path, entry.name)] : []
    })
    return (await Promise.all(parts)).flat()
  }

  const found = await Promise.all(roots.map((root, index) => partsOf(root, realRoots[index] as string)))
  // The permission model would read an asterisk in a name as a wildcard.
  const shown = found.flat().filter((path) => !path.includes('*'))
  return [...shown, ...MACHINE_FACTS, ...(process.platform === 'darwin' ? MACOS_PATHS : [])]
}
