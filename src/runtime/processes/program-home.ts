import { randomUUID } from 'node:crypto'
import { existsSync, globSync, renameSync, type Stats, symlinkSync } from 'node:fs'
import { lstat, mkdir, readdir, readFile, readlink, realpath, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { delimiter, dirname, join, relative, resolve } from 'node:path'
import { messageOf, RpcError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { ProgramUser } from './program-user.ts'
import type { StablePaths } from './stable-paths.ts'
import { homeDirectoryOf, keptHomeOf, servicesStateOf, sharedHomeFileOf } from './service-directories.ts'

/** Where installers put a user's own tools and packages, by the variable that leads there from another home. */
const TOOL_DIRECTORIES = {
  PYTHONUSERBASE: '.local',
  ASDF_DATA_DIR: '.asdf',
  MISE_DATA_DIR: '.local/share/mise',
  RUSTUP_HOME: '.rustup',
  VOLTA_HOME: '.volta',
}
/** PostgreSQL, MySQL, MariaDB and MongoDB have one of these at the top of their directory. */
const SERVER_FILES = ['PG_VERSION', 'ibdata1', 'aria_log_control', 'WiredTiger']
const USER_GEMS = '{.gem,.local/share/gem}/ruby/*'

/**
 * Records, once, the services that this node ran before each had its own home. Without a sandbox, they may have files in their user's home.
 * Call it before any service starts.
 */
export async function recordSharedHomes(stateDirectory: string): Promise<void> {
  const directory = servicesStateOf(stateDirectory)
  const file = sharedHomeFileOf(stateDirectory)
  if (existsSync(file)) return
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await writeFile(`${file}.new`, (await readdir(directory)).filter(isServiceName).join('\n'), { flush: true })
  await rename(`${file}.new`, file)
}

function userHome(user: ProgramUser | undefined): string {
  return user?.home ?? homedir()
}

/** The home that a node gives a service. */
export interface OwnHome {
  /** The path as the service sees it. */
  shown: string
  /** Its real path, unless it is in the data directory. */
  outside?: string
}

/** Creates a service's home, unless it exists. @returns undefined if the service keeps the home of its Unix user */
export async function openOwnHome(
  stateDirectory: string,
  spec: ServiceSpec,
  { stable, ...machine }: { stable: StablePaths; user: ProgramUser | undefined; hasSandbox: boolean },
): Promise<OwnHome | undefined> {
  if (await keepsUserHome(stateDirectory, spec, machine)) return undefined
  if (await hasKeptHome(stateDirectory, spec.name))
    return { shown: stable.keptHome(keptHomeOf(stateDirectory, spec.name)) }

  const outside = await openHome(stateDirectory, spec.name)
  return { shown: stable.home(outside), outside }
}

/** Whether a program keeps the home of its Unix user, because it is granted settings there or may have stored files there. */
async function keepsUserHome(
  stateDirectory: string,
  { name, generation, permissions, source }: ServiceSpec,
  { user, hasSandbox }: { user: ProgramUser | undefined; hasSandbox: boolean },
): Promise<boolean> {
  if (source) return true

  const home = userHome(user)
  const isOfHome = (path: string): boolean =>
    isWithin(home, path) ||
    (isWithin(path, home) &&
      !isWithin(path, stateDirectory) &&
      relative(home, path).startsWith('.') &&
      !existsSync(join(path, 'bin')))
  if ([...permissions.read, ...permissions.write].some(isOfHome)) return true
  if (hasSandbox) return false
  // A local service folder belongs to the node's operator.
  if (generation === undefined) return true
  const earlier = await readFile(sharedHomeFileOf(stateDirectory), 'utf8').catch(() => '')
  return earlier.split('\n').includes(name)
}

/** Whether a service's home is in its data directory. */
export async function hasKeptHome(stateDirectory: string, service: string): Promise<boolean> {
  return (await factsOf(keptHomeOf(stateDirectory, service))) !== undefined
}

/** Creates a service's home outside its data directory, unless it exists. @returns its real path */
async function openHome(stateDirectory: string, service: string): Promise<string> {
  const path = homeDirectoryOf(stateDirectory, service)
  await removeStaleLink(path, keptHomeOf(stateDirectory, service))
  await mkdir(path, { recursive: true, mode: 0o700 })
  return realpath(path)
}

/** The links of {@link keepHome} and {@link turnHomeIntoVolume} outlive data that has moved to another node. */
async function removeStaleLink(path: string, kept: string): Promise<void> {
  const target = await readlink(path).catch(() => undefined)
  if (target === undefined) return
  if (resolve(dirname(path), target) === kept || !existsSync(path)) await rm(path, { force: true })
}

/**
 * Makes a home part of its service's data directory, so that it is moved and backed up with that. The program may be running.
 * @returns false if that is impossible, for example because the data directory is on another disk
 */
export async function keepHome(stateDirectory: string, service: string, hasSandbox: boolean): Promise<boolean> {
  const path = homeDirectoryOf(stateDirectory, service)
  const kept = keptHomeOf(stateDirectory, service)
  // What is left outside is then from an earlier stay on this node.
  if (await hasKeptHome(stateDirectory, service)) return true

  try {
    // A link leads to a volume. A database server would take the folder for one of its own, and no dump would have it.
    if (!(await lstat(path)).isDirectory() || (await holdsDatabaseServer(dirname(kept)))) return false

    // A sandbox has mounted the folder itself. Any other program knows only the path, which must not be missing for long.
    renameSync(path, kept)
    if (!hasSandbox) symlinkSync(relative(dirname(path), kept), path, 'junction')
    return true
  } catch {
    return false
  }
}

async function holdsDatabaseServer(directory: string): Promise<boolean> {
  const names = await readdir(directory)
  return names.some((name) => SERVER_FILES.includes(name))
}

/**
 * Creates a volume from the service's home. A link stays behind, so the running version and a rollback keep seeing the same files.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export async function turnHomeIntoVolume(stateDirectory: string, service: string, volume: string): Promise<void> {
  const path = homeDirectoryOf(stateDirectory, service)
  try {
    await releaseKeptHome(stateDirectory, service)
    if (!(await factsOf(path))?.isDirectory()) return void (await mkdir(volume, { recursive: true, mode: 0o700 }))

    await rename(path, volume)
    await symlink(relative(dirname(path), volume), path, 'junction')
  } catch (error) {
    // Another instance may have been faster.
    if (existsSync(volume)) return
    const message = `Cannot move the home folder into its volume (${messageOf(error)}). Stop the service, and move ${path} to ${volume}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
  }
}

/** Undoes {@link keepHome}. */
async function releaseKeptHome(stateDirectory: string, service: string): Promise<void> {
  if (!(await hasKeptHome(stateDirectory, service))) return

  const path = homeDirectoryOf(stateDirectory, service)
  const kept = keptHomeOf(stateDirectory, service)
  await removeStaleLink(path, kept)
  if (await factsOf(path)) await rename(path, `${path}-earlier-${randomUUID()}`)

  // Only outside the data directory can the program no longer swap it for a link.
  const released = `${path}-released`
  await rename(kept, released)
  await ((await lstat(released)).isDirectory() ? rename(released, path) : rm(released))
}

function factsOf(path: string): Promise<Stats | undefined> {
  return lstat(path).catch(() => undefined)
}

/** Returns the variables that give a program its own home, in which it still finds the tools that are installed in its user's home. */
export function homeVariables(home: string, user: ProgramUser | undefined): Record<string, string> {
  const original = userHome(user)
  const tools = Object.entries(TOOL_DIRECTORIES)
    .map(([name, path]) => [name, join(original, path)] as const)
    .filter(([name, path]) => existsSync(name === 'PYTHONUSERBASE' ? join(path, 'lib') : path))
  const gems = globSync(USER_GEMS, { cwd: original }).map((path) => join(original, path))
  return {
    ...Object.fromEntries(tools),
    // The empty entry stands for the default directories.
    ...(gems.length > 0 && { GEM_PATH: [...gems, ''].join(delimiter) }),
    HOME: home,
    ...(process.platform === 'win32' && { USERPROFILE: home }),
  }
}
