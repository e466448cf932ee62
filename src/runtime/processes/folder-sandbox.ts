import { readdirSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { followLinks } from './granted-path.ts'
import { installedWith } from './program-installation.ts'
import { effectiveMounts, type SandboxMount, viewWithLinks } from './sandbox-view.ts'
import { mountView } from './sandbox.ts'
import { ownNodeFiles } from './service-path.ts'
import { isEssential, restrictedSystemPaths, SCRATCH_DIRECTORIES, statsOf, systemPaths } from './system-paths.ts'
import type { SystemTools } from './system-tools.ts'

/** What a command on a user's computer gets besides the system's directories and the network. */
export interface FolderConfinement {
  /** The real path of the only writable folder. */
  root: string
  cwd: string
  /** It is replaced by an empty one. */
  home: string
  /** The programs in this search path are readable, with their installations. */
  path: string
  read: readonly string[]
  /** Paths within `root` that are read-only. */
  locked: readonly string[]
  /** Paths that are empty wherever they are. */
  hidden: readonly string[]
}

const realOf = (path: string): string => followLinks(path).real

/** Returns the prefix that runs a command in a sandbox, which ends with that command or with this process. */
export async function folderSandbox(
  confinement: FolderConfinement,
  tools: SystemTools & { bwrap: string },
): Promise<string[]> {
  const { root, cwd, home, locked, hidden } = confinement
  const system = systemPaths()
  const shown = [...system.shown, ...shownPaths(confinement)]
  const as = (kind: SandboxMount['kind'], paths: readonly string[]): SandboxMount[] =>
    paths.map((path) => ({ path: realOf(path), kind }))

  const mounts = effectiveMounts([
    ...as('read', shown),
    ...as('hidden', [...(await restrictedSystemPaths(false)), ...hidden]),
    ...as('scratch', [...SCRATCH_DIRECTORIES, home]),
    ...as('write', [root]),
    ...as('devices', ['/dev']),
    ...as('processes', ['/proc']),
  ])
  const locks = as('read', locked).filter(({ path }) => isWithin(path, root))
  const { args } = mountView(viewWithLinks([...mounts, ...locks], [...shown, ...system.links, home]), tools)

  const { withoutCapabilities = [], launcher = [], bwrap } = tools
  const limits = ['--unshare-ipc', '--die-with-parent', '--cap-drop', 'ALL']
  return [...withoutCapabilities, ...launcher, bwrap, ...args, ...limits, '--chdir', cwd, '--']
}

/** Whether whoever can write to the folder decides what the path leads to. */
export function passesThrough(path: string, folder: string): boolean {
  const { real, links } = followLinks(path)
  return [real, ...links.map((link) => link.path)].some((step) => isWithin(step, folder))
}

function shownPaths({ root, home, path, read }: FolderConfinement): string[] {
  // An earlier command may have left a link in the folder.
  const isTrusted = (each: string): boolean => !passesThrough(each, root)
  // A program may be installed with the prefix ~/.local, or directly in the home folder.
  const personal = [home, join(home, '.local/share')].map(realOf)
  const isPersonal = (each: string): boolean => personal.some((folder) => isWithin(folder, realOf(each)))

  const directories = path.split(delimiter).filter((each) => isAbsolute(each) && !isEssential(each) && isTrusted(each))
  const programs = directories.filter((each) => !isPersonal(each)).flatMap(linkedProgramsIn)
  const installed = [...directories.map((each) => join(each, 'program')), ...programs.map(realOf)].flatMap(
    installedWith,
  )
  return [...directories, ...programs, ...installed, ...ownNodeFiles(), ...read].filter(
    (each) => isTrusted(each) && !isPersonal(each),
  )
}

/** Returns the links with which tools such as pipx put a program of another folder in the search path. */
function linkedProgramsIn(directory: string): string[] {
  try {
    const links = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isSymbolicLink())
    return links.map(({ name }) => join(directory, name)).filter((path) => statsOf(path)?.isFile())
  } catch {
    return []
  }
}
