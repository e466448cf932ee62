import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { NodePaths } from '../../base/system/node-paths.ts'
import type { Permissions } from '../../service/contract/permissions.ts'
import { followLinks, resolveGrantedPath } from './granted-path.ts'
import { installationOf, installedWith, isVenv } from './program-installation.ts'
import type { ProgramUser } from './program-user.ts'
import { servicesStateOf } from './service-directories.ts'
import { servicePath } from './service-path.ts'
import { ADD_ON_DIRECTORIES, isEssential, isShared, SCRATCH_DIRECTORIES, statsOf, systemPaths } from './system-paths.ts'

/** The scratch directories in which apps are known to keep data. */
export const TEMPORARY_DIRECTORIES = ['/tmp', '/var/tmp'] as const

/** A writable directory that also appears at another path. */
export interface Bind {
  source: string
  target: string
  /** Set if the target is a symbolic link to the source, which is then a path in the sandbox. */
  isLink?: true
}

/** How a process gets its writable folder. */
export interface Overlay {
  root: string
  /** The command prefix that mounts the overlay, or joins that of a running instance. */
  entry: readonly string[]
  isJoined: boolean
}

/** Permissions and paths of one process of a service. All paths are absolute and exist. */
export interface Confinement {
  permissions: Permissions
  /** The paths that the deployment grants. Defaults to `permissions`. */
  granted?: Pick<Permissions, 'read' | 'write'> | undefined
  /** The service's own folder, mounted read-only. */
  folder: string
  /** The only directory that is always writable. */
  dataDirectory: string
  /** The service's volumes, home and scratch folders, which are writable too. */
  volumes?: readonly string[]
  /** A target need not exist outside a sandbox. */
  binds?: readonly Bind[]
  /** Directory of the node's own data. Within this directory, the service can see only its own data directory. */
  stateDirectory: string
  /** The program that the service names. Absent for a Node.js process that the node starts itself. */
  executable?: string | undefined
  /** The service's `exec.command`. Other commands, such as a release command, need its installation too. */
  mainExecutable?: string | undefined
  /** Files and directories that the node provides to the process. */
  program: readonly string[]
  /** Node.js and its shared libraries. */
  libraries?: readonly string[] | undefined
  /**
   * Whether to make the service's directory read-only, if the machine supports that. By default, it is read-only in a sandbox and writable
   * otherwise.
   */
  isFolderLocked?: boolean | undefined
  /** Set if the process can write to its folder without changing it. */
  overlay?: Overlay | undefined
  /** Holds the {@link TEMPORARY_DIRECTORIES} of a sandbox, so that the node can look for data there. By default, they are in memory. */
  temporary?: string | undefined
  /** See `ServiceSpec.networkEntry`. */
  networkEntry?: readonly string[] | undefined
  /** Unix user to run as; defaults to the node's user. */
  user?: ProgramUser | undefined
}

/** What belongs to the node or to its other services. */
export interface ForeignPaths extends NodePaths {
  /** Paths that have been granted to any service on the node. */
  read: readonly string[]
  write: readonly string[]
}

/** One mount of a sandbox, at a path without symbolic links. */
export interface SandboxMount {
  path: string
  /** `hidden` and `scratch` are empty, `devices` and `processes` are the sandbox's own, and the others show the machine's files. */
  kind: 'read' | 'write' | 'hidden' | 'scratch' | 'devices' | 'processes'
  /** The machine's path, if it differs. */
  source?: string
  /** Whether a service might replace the path with a symbolic link. */
  isGranted?: boolean
}

/** The file system of a sandbox. */
export interface SandboxView {
  /** Parents come first. */
  mounts: readonly SandboxMount[]
  /** The target of each symbolic link that leads to a visible path, but is not itself inside one. */
  links: ReadonlyMap<string, string>
}

const realOf = (path: string): string => followLinks(path).real
const isInAny = (path: string, directories: readonly string[]): boolean =>
  directories.some((directory) => isWithin(path, directory))

/**
 * Returns the real paths that the service may read and write.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a path leaves its grant, or belongs to the node and has no grant of its own
 */
export function grantedPaths(
  { permissions, granted = permissions, stateDirectory }: Confinement,
  foreign: ForeignPaths,
): { read: string[]; write: string[] } {
  const writable = [servicesStateOf(stateDirectory), ...granted.write, ...foreign.write]
  const resolved = (kind: string, path: string, grants: readonly string[]): string => {
    const real = resolveGrantedPath(path, grants, writable)
    const covering = grants.map(realOf).filter((grant) => isWithin(real, grant))
    const own = foreign.own
      .map(realOf)
      .find((each) => isWithin(real, each) && !covering.some((grant) => isWithin(grant, each)))
    if (own === undefined) return real
    const message = `${path} belongs to the node, so a grant for a directory above ${own} does not include it. To allow access anyway, deploy with --grant ${kind}=${real}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }
  return {
    read: permissions.read.map((path) => resolved('read', path, [...granted.read, ...granted.write])),
    write: permissions.write.map((path) => resolved('write', path, granted.write)),
  }
}

/**
 * Decides what a sandbox shows: the system directories, the program's installation, and the service's folder, data and grants.
 * @param restricted files in the system directories that need a grant
 * @throws the errors of {@link grantedPaths}
 */
export function sandboxView(
  confinement: Confinement,
  foreign: ForeignPaths,
  restricted: readonly string[],
): SandboxView {
  const { permissions, folder, dataDirectory, volumes = [], program, libraries = [], isFolderLocked } = confinement
  const { read, write } = grantedPaths(confinement, foreign)
  const own = foreign.own.map(realOf)
  const written = foreign.write.map(realOf).filter((path) => !isEssential(path))
  const isTrusted = (path: string): boolean => !isInAny(path, [...own, ...written, folder, ...write])
  const installed = installedPaths(confinement, read, isTrusted)
  const system = systemPaths()
  const needsGrant = [
    ...written,
    ...[...foreign.read, ...foreign.nearby].map(realOf).filter((path) => !isShared(path)),
    // What does not exist yet cannot be hidden, but its parent can.
    ...own.map(nearestExisting).filter((path) => !isShared(path)),
    ...restricted,
  ]
  const ungranted = (paths: readonly string[]): string[] =>
    paths.filter((path) => !isInAny(path, [folder, ...read, ...write]))
  const as = (kind: SandboxMount['kind'], paths: readonly string[]): SandboxMount[] =>
    paths.map((path) => ({ path, kind }))
  const seesProcesses = read.some((path) => path === '/' || isWithin(path, '/proc'))
  // For the same path, a later entry replaces an earlier one.
  const mounts = effectiveMounts([
    ...as(
      'read',
      [...system.shown, ...(seesProcesses ? ['/proc'] : [])].map(realOf).filter((path) => !isInAny(path, own)),
    ),
    ...as('hidden', ungranted([...ADD_ON_DIRECTORIES.map(realOf), ...needsGrant])),
    ...as('read', installed.map(realOf).filter(isTrusted)),
    ...as('hidden', own),
    ...as(
      'scratch',
      SCRATCH_DIRECTORIES.map(realOf).filter((path) => !isInAny(path, [...read, ...write])),
    ).map((mount) => withTemporarySource(mount, confinement.temporary)),
    ...as('read', [...program, ...libraries, folder].map(realOf)),
    ...as('read', read).map((mount) => ({ ...mount, isGranted: true })),
    ...as('write', write).map((mount) => ({ ...mount, isGranted: true })),
    ...as('write', isFolderLocked === false ? [dataDirectory, folder] : [dataDirectory]),
    ...as('write', confinement.overlay ? [confinement.overlay.root] : []),
    ...as('write', volumes),
    ...as('devices', ['/dev']),
    ...as('processes', seesProcesses ? [] : ['/proc']),
  ])
  const { binds = [] } = confinement
  for (const { source, target, isLink } of binds) if (!isLink) mounts.push({ path: target, kind: 'write', source })
  const named = [
    ...system.shown,
    ...system.links,
    ...installed,
    ...program,
    ...libraries,
    ...permissions.read,
    ...permissions.write,
  ]
  const links = new Map(viewWithLinks(mounts, named).links)
  for (const { source, target, isLink } of binds) if (isLink) links.set(target, source)
  return { mounts, links }
}

/** @param named the paths by which programs know what the mounts show */
export function viewWithLinks(mounts: readonly SandboxMount[], named: readonly string[]): SandboxView {
  const links = named
    .flatMap((path) => followLinks(path).links)
    .filter(({ path }) => !isShown(mounts, path) && !isInAny(path, ['/dev', '/proc']))
  return { mounts, links: new Map(links.map(({ path }) => [path, realOf(path)])) }
}

function withTemporarySource(mount: SandboxMount, temporary: string | undefined): SandboxMount {
  const path = TEMPORARY_DIRECTORIES.find((each) => realOf(each) === mount.path)
  return temporary === undefined || path === undefined ? mount : { ...mount, source: join(temporary, path) }
}

/** Returns the installations of the programs and of granted venvs, and the directories of the node's PATH that are not in a user's home. */
function installedPaths(
  { executable, mainExecutable }: Confinement,
  read: readonly string[],
  isTrusted: (path: string) => boolean,
): string[] {
  const interpreters = read
    .filter(isVenv)
    .map((venv) => join(venv, 'bin/python'))
    .filter((python) => followLinks(python).links.every((link) => isTrusted(link.path)))
  const programs = new Set([executable, mainExecutable, ...interpreters].filter((program) => program !== undefined))
  const path = servicePath()
  const searched = path
    .split(delimiter)
    .filter((directory) => isAbsolute(directory) && !isEssential(directory))
    .filter((directory) => isTrusted(realOf(directory)) && !isInAny(realOf(directory), SCRATCH_DIRECTORIES))
  return [
    ...searched.flatMap((directory) => [directory, ...installedWith(join(directory, 'program'))]),
    ...[...programs].flatMap((program) => installationOf(program, path, isTrusted)),
  ]
}

function nearestExisting(path: string): string {
  return statsOf(path) || path === '/' ? path : nearestExisting(dirname(path))
}

/** Orders the mounts, and drops those that would change nothing or whose path does not exist. */
export function effectiveMounts(desired: readonly SandboxMount[]): SandboxMount[] {
  const byPath = new Map(desired.map((mount) => [mount.path, mount]))
  const mounts: SandboxMount[] = []
  for (const mount of [...byPath.values()].sort((a, b) => a.path.length - b.path.length)) {
    const above = mountOf(mounts, mount.path)?.kind
    const isRedundant =
      mount.kind === 'hidden'
        ? above !== 'read' && above !== 'write'
        : (mount.kind === 'read' || mount.kind === 'write') && (above === 'write' || above === mount.kind)
    if (!isRedundant && statsOf(mount.path)) mounts.push(mount)
  }
  return mounts
}

/** Returns the innermost mount that contains a path. */
export function mountOf(mounts: readonly SandboxMount[], path: string): SandboxMount | undefined {
  return mounts.findLast((mount) => path === mount.path || path.startsWith(mount.path === '/' ? '/' : `${mount.path}/`))
}

/** Whether the sandbox has the machine's file at a path whose parents are not symbolic links. */
export function isShown(mounts: readonly SandboxMount[], path: string): boolean {
  const kind = mountOf(mounts, path)?.kind
  return kind === 'read' || kind === 'write'
}
