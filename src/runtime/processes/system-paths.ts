import { existsSync, readdirSync, type Stats, statSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { RpcError } from '../../base/errors.ts'
import { tryChild } from '../../platform/os/index.ts'
import { findCommand } from './system-tools.ts'

/** The operating system and its packages. */
const SYSTEM_DIRECTORIES = [
  '/usr',
  '/etc',
  '/sys',
  '/bin',
  '/sbin',
  '/lib',
  '/lib32',
  '/lib64',
  '/libx32',
  '/snap',
  '/nix/store',
  '/gnu/store',
  '/run/current-system',
  '/var/cache/fontconfig',
  '/var/lib/ca-certificates',
  '/var/empty',
]
/** DNS settings. The directories are mounted as a whole, because the files in them are replaced when the network changes. */
const RESOLVER_PATHS = ['/etc/resolv.conf', '/run/systemd/resolve', '/run/resolvconf']
/** Their entries are mounted one by one, so that a folder that is created later does not appear in a running sandbox. */
export const ADD_ON_DIRECTORIES = ['/opt', '/usr/local'] as const
/** Directories that are empty, writable and private in each sandbox. */
export const SCRATCH_DIRECTORIES = ['/tmp', '/var/tmp', '/root', '/home', '/run'] as const
/** Inherited variables that name certificate authorities. */
const CA_VARIABLES = ['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE', 'SSL_CERT_DIR']

/** Returns the paths that every sandbox shows, and the symbolic links that it has without their targets. They need not exist. */
export function systemPaths(): { shown: string[]; links: string[] } {
  const addOns = ADD_ON_DIRECTORIES.flatMap(entriesOf)
  const authorities = CA_VARIABLES.flatMap((name) => process.env[name]?.split(':') ?? []).filter((path) =>
    isAbsolute(path),
  )
  // A link may lead anywhere, such as to a data disk.
  const software = addOns.filter(({ path, isLink }) => !isLink || isEssential(path) || existsSync(join(path, 'bin')))
  return {
    shown: [...SYSTEM_DIRECTORIES, ...RESOLVER_PATHS, ...authorities, ...software.map(({ path }) => path)],
    links: ['/var/run', ...SCRATCH_DIRECTORIES, ...addOns.map(({ path }) => path)],
  }
}

function entriesOf(directory: string): { path: string; isLink: boolean }[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true })
    return entries.map((entry) => ({ path: join(directory, entry.name), isLink: entry.isSymbolicLink() }))
  } catch {
    return []
  }
}

/** Whether all programs depend on the directory, so that it stays visible even if a service may write to it. */
export function isEssential(path: string): boolean {
  return /^\/(|etc|opt|sys|(usr\/(local\/)?)?(s?bin|lib(32|64|x32|exec)?|include|share|etc)|usr(\/local)?)$/.test(path)
}

/** Whether programs commonly share the path, so that it stays visible even if it is granted to one service for reading. */
export function isShared(path: string): boolean {
  const common =
    /^\/(sys\/|usr\/(?!local\/)|usr\/local\/(s?bin|lib|lib64|share\/(fonts|ca-certificates))(\/|$)|etc\/(ssl(\/certs)?$|pki|ca-certificates|alternatives|fonts)|run\/(systemd\/resolve|resolvconf))/
  if (isEssential(path) || common.test(path)) return true
  const found = statsOf(path)
  return found !== undefined && found.isFile() && (found.mode & 0o004) !== 0
}

/** @returns undefined if the path does not exist, or the node cannot reach it */
export function statsOf(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false })
  } catch {
    return undefined
  }
}

/** Where administrators and programs keep their own files among those of the system. */
const SEARCHED = ['/etc', ...ADD_ON_DIRECTORIES]
const SEARCH_DEPTH = 5
/** Large trees that hold only code. */
const NOT_SEARCHED = ['node_modules', 'lib', 'lib64', 'include']
/** A directory with more restricted files than this is hidden as a whole, because each needs a mount. */
const RESTRICTED_MAX = 64

/**
 * Finds the Unix sockets in the system directories, and the files and directories that the node's user may read although other users may not.
 * @param isOtherUser whether the program runs as another user, in which case file permissions already apply
 * @throws {RpcError} P2P_SERVICE_START_FAILED if the search cannot run
 */
export async function restrictedSystemPaths(isOtherUser: boolean): Promise<string[]> {
  const uid = process.getuid?.()
  // This list includes the primary group.
  const ofGroups = (process.getgroups?.() ?? []).flatMap((gid) => ['-o', '-group', String(gid)])
  const ofNode = uid === 0 ? [] : ['(', '-user', String(uid), ...ofGroups, ')']
  const args = [
    ...SEARCHED.filter((path) => existsSync(path)),
    '-mindepth',
    '1',
    '-maxdepth',
    String(SEARCH_DEPTH),
    '(',
    '-type',
    's',
    ...(isOtherUser ? [] : ['-o', '!', '-type', 'l', '!', '-perm', '-004', ...ofNode]),
    ')',
    '-prune',
    '-print0',
    ...NOT_SEARCHED.flatMap((name) => ['-o', '-name', name, '-prune']),
  ]
  const find = findCommand('find', '/') ?? '/usr/bin/find'
  const { error, stdout: output } = await tryChild(find, args, { maxBuffer: 2 ** 24 })
  // Exit code 1 means that some directories are closed to the node, and therefore to its services.
  if (error && error.code !== 1) {
    const message = `Cannot search ${SEARCHED.join(', ')} for files to hide from the sandbox (${error.code ?? error.signal}). Install findutils`
    throw new RpcError('P2P_SERVICE_START_FAILED', message)
  }

  const topOf = (path: string): string => {
    const directory = SEARCHED.find((each) => isWithin(path, each)) as string
    return join(directory, path.slice(directory.length).split('/')[1] as string)
  }
  const groups = Map.groupBy(output.split('\0').slice(0, -1), topOf)
  return [...groups].flatMap(([top, paths]) => (paths.length > RESTRICTED_MAX && !isEssential(top) ? [top] : paths))
}
