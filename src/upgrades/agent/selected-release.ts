import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readFileSync,
  realpathSync,
  renameSync,
  writeFileSync,
} from 'node:fs'
import { cp, mkdir, readFile, rm, symlink } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { satisfies } from 'semver'
import { DeployError, messageOf } from '../../base/errors.ts'
import { VERSION } from '../../base/version.ts'
import { isBelowFloor, oldClusterRefusal } from '../../base/version-floor.ts'
import { parsePointer, type ReleasePointer, releaseToStart, type ReleaseVersion } from './release-pointer.ts'
import type { ReleaseControl, ReleaseFiles } from './release-control.ts'
import {
  dropOutdatedNodejs,
  handOverNodejs,
  nodejsOfInstalledRelease,
  nodejsOfRelease,
  nodejsToSwitchTo,
  provideNodejs,
} from './selected-nodejs.ts'
import {
  canReplaceProcess,
  installedNodejs,
  installedNodejsVariables,
  replaceProcess,
} from '../../platform/os/index.ts'
import { placePackages } from '../releases/release-archive.ts'
import { installedDirectory, installedPackage, launcherPath, releaseDirectory } from '../../platform/release-files.ts'

/** Environment variable that tells bin/p2p.cjs which release directory to load. */
const RELEASE_VARIABLE = 'P2P_PROGRAM'
/** If a new release exits before it has been confirmed, bin/p2p.cjs passes the reason in this environment variable. */
const FAILURE_VARIABLE = 'P2P_PROGRAM_FAILURE'

/**
 * Returns the directory of unpacked releases. Each release is in a subdirectory named after its digest. The pointer file, `program.json`, is
 * next to the returned directory.
 */
export function releasesDirectory(stateDirectory: string): string {
  return join(stateDirectory, 'program')
}

/**
 * Switches to the release and the Node.js that an upgrade has selected, unless they are already running. On a switch this function does not
 * return: the process is replaced, and keeps its PID except on Windows.
 * @param say receives the reason if something else runs than what was selected
 * @throws {DeployError} P2P_DEPLOY_REFUSED if the Node.js of an unconfirmed release does not run
 */
export async function runSelectedRelease(stateDirectory: string, say: (text: string) => void): Promise<void> {
  const why = switchRelease(stateDirectory, say)
  if (why !== undefined) say(why)
  refuseUpgradeFromBelowFloor(stateDirectory)

  try {
    await switchNodejs(stateDirectory)
  } catch (error) {
    // The launcher then rolls the upgrade back.
    const path = pointerPath(stateDirectory)
    if (existsSync(path) && readPointer(path)?.isConfirmed === false) throw error
    say(`${messageOf(error)}. Running on Node.js ${process.versions.node} instead`)
  }
}

/**
 * A release below the version floor knows no floor, and so switches to this one. This hands the node back before any data is opened. The
 * installed release then rolls the upgrade back, and the previous one reports the reason.
 */
function refuseUpgradeFromBelowFloor(stateDirectory: string): void {
  const pointer = runningDigest(stateDirectory) === undefined ? undefined : readPointer(pointerPath(stateDirectory))
  if (!pointer || pointer.isConfirmed) return

  const previous = pointer.previous?.version ?? pointer.installed
  if (isBelowFloor(previous)) restartProcess({ [FAILURE_VARIABLE]: oldClusterRefusal('The node', previous) })
}

/** Each release does this for itself, because the installed one may be too old to know about it. */
async function switchNodejs(stateDirectory: string): Promise<void> {
  const isInstalled = runningDigest(stateDirectory) === undefined
  if (isInstalled) await dropOutdatedNodejs(stateDirectory)

  const selected = isInstalled ? nodejsOfInstalledRelease(stateDirectory) : nodejsOfRelease(releaseDirectory())
  const node = await nodejsToSwitchTo(stateDirectory, selected)
  if (node !== undefined) restartProcess(isInstalled ? {} : { [RELEASE_VARIABLE]: releaseDirectory() }, node)
}

/** @returns why the selected release cannot be run, if it cannot */
function switchRelease(stateDirectory: string, say: (text: string) => void): string | undefined {
  const failure = process.env[FAILURE_VARIABLE]
  delete process.env[FAILURE_VARIABLE]
  const path = pointerPath(stateDirectory)
  if (!existsSync(path) || runningDigest(stateDirectory) !== undefined) return undefined
  const pointer = readPointer(path)
  if (!pointer) return `Cannot read ${path}. Running the installed release, ${VERSION}`
  const folder = (digest: string): string => join(resolve(releasesDirectory(stateDirectory)), digest)
  const decision = releaseToStart(pointer, {
    installed: VERSION,
    failure,
    isThere: (digest) => existsSync(join(folder(digest), 'dist', 'p2p.js')),
  })
  if (decision.run && !canReplaceProcess()) {
    return `This process cannot switch to version ${decision.run.version}. Running the installed release, ${VERSION}`
  }
  if (decision.pointer === undefined && pointer.current) handOverNodejs(stateDirectory, folder(pointer.current.digest))
  if (decision.pointer === undefined) renameSync(path, `${path}.old`)
  else if (decision.pointer !== pointer) writePointer(path, decision.pointer)
  if (!decision.run) return decision.why
  if (decision.why !== undefined) say(decision.why)
  return restartProcess({ [RELEASE_VARIABLE]: folder(decision.run.digest) })
}

export interface ReleaseControlOptions {
  stateDirectory: string
  /** Why this process cannot be restarted; undefined if it can. */
  cannotRestart: string | undefined
  /** Requests that the node be stopped and {@link restartWithSelectedRelease} then be called. */
  onRestart: (reason: string) => void
  /** Returns why a node process could not start with this release, or else with the running one. */
  problemOfSuccessor?: ((release: ReleaseFiles | undefined) => Promise<string | undefined>) | undefined
}

/** Creates the control that reports which release this process runs and switches to another. */
export function createReleaseControl(options: ReleaseControlOptions): ReleaseControl {
  const { stateDirectory, cannotRestart, onRestart } = options
  const path = pointerPath(stateDirectory)
  let pointer = existsSync(path) ? readPointer(path) : undefined
  const digest = runningDigest(stateDirectory)
  const running: ReleaseVersion | null = digest === undefined ? null : { digest, version: VERSION }
  return {
    running,
    // After an upgrade, the installed release launches the new release and records the installed version in the pointer file.
    installed: running && pointer ? pointer.installed : VERSION,
    pointer: () => pointer,
    save(next) {
      writePointer(path, next)
      pointer = next
    },
    requireReplaceable() {
      const why = cannotRestart ?? reasonAgainstReplacing()
      if (why !== undefined) throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot upgrade this node in place: ${why}`)
    },
    prepare: async (folder) => linkDependencies(folder, await provideNodejs(folder)),
    async problemOfStarting(release) {
      try {
        const folder = folderOf(stateDirectory, release)
        const { version } = await readPackage(folder)
        const delivered = release ? nodejsOfRelease(folder) : nodejsOfInstalledRelease(stateDirectory)
        const node = existsSync(delivered) ? delivered : installedNodejs().path
        const isRunning = release?.digest === digest && version === VERSION
        return await options.problemOfSuccessor?.(isRunning ? undefined : { folder, version, node })
      } catch (error) {
        return messageOf(error)
      }
    },
    restart: onRestart,
  }
}

/** Restarts the process with the release named by the pointer. Call it after the node has stopped. Never returns. */
export function restartWithSelectedRelease(): never {
  return restartProcess({})
}

/** Returns the release that a restart would run now. That is the installed one, null, if another version has been installed meanwhile. */
export async function releaseAfterRestart(control: ReleaseControl): Promise<ReleaseVersion | null> {
  const { version } = await readPackage(installedDirectory())
  return releaseToStart(control.pointer(), { installed: version, failure: undefined, isThere: () => true }).run
}

function folderOf(stateDirectory: string, release: ReleaseVersion | null): string {
  return release ? join(releasesDirectory(stateDirectory), release.digest) : installedDirectory()
}

function reasonAgainstReplacing(): string | undefined {
  if (!canReplaceProcess()) {
    return process.platform === 'win32'
      ? 'on Windows, a node that another program has started, such as p2p local, cannot restart itself. Stop the node, install the new version with npm, and start it again'
      : `Node.js ${process.versions.node} cannot replace a running process. Update Node.js, or install the new version with npm`
  }
  // Node.js closes all other descriptors on a restart.
  if (process.channel && channelDescriptor() > 2) {
    return 'the IPC channel to its parent process would be lost. Open the channel on standard input (stdio: ["ipc", …])'
  }
  return undefined
}

/** Returns the file descriptor of the IPC channel, which the Node.js type definitions omit. */
function channelDescriptor(): number {
  return (process.channel as unknown as { fd: number }).fd
}

/** By default it runs the installed Node.js, because the installed release may be too old to leave any other. */
function restartProcess(added: Record<string, string>, node = installedNodejs().path): never {
  const environment = installedNodejsVariables(node)
  if (process.connected) {
    environment['NODE_CHANNEL_FD'] = String(channelDescriptor())
    environment['NODE_CHANNEL_SERIALIZATION_MODE'] = 'json'
  }
  return replaceProcess(
    [...process.execArgv, launcherPath(), ...process.argv.slice(2)],
    { ...environment, ...added },
    node,
  )
}

function pointerPath(stateDirectory: string): string {
  return join(stateDirectory, 'program.json')
}

/** Returns the digest of the running release, or undefined if it is the installed release. */
function runningDigest(stateDirectory: string): string | undefined {
  const folder = releaseDirectory()
  const programs = releasesDirectory(stateDirectory)
  return existsSync(programs) && dirname(folder) === realpathSync(programs) ? basename(folder) : undefined
}

function readPointer(path: string): ReleasePointer | undefined {
  return parsePointer(readFileSync(path, 'utf8'))
}

/** Replaces the pointer atomically and durably, so a crash leaves either the old or the new version. */
function writePointer(path: string, pointer: ReleasePointer): void {
  const temporary = `${path}.new`
  writeFileSync(temporary, `${JSON.stringify(pointer, null, 2)}\n`, { mode: 0o600, flush: true })
  renameSync(temporary, path)
  // Windows cannot fsync a directory.
  if (process.platform === 'win32') return
  const directory = openSync(dirname(path), 'r')
  try {
    fsyncSync(directory)
  } finally {
    closeSync(directory)
  }
}

/**
 * Links the dependencies of the release in `folder` to the packages of the running release.
 * @param nodejs the version that the release will run on
 * @throws {DeployError} P2P_BUNDLE_DEPENDENCY listing each dependency that is missing or has the wrong version
 */
export async function linkDependencies(folder: string, nodejs: string): Promise<void> {
  const { dependencies = {}, engines = {}, version } = await readPackage(folder)
  const required = engines['node']
  const faults = required === undefined || satisfies(nodejs, required) ? [] : [`Node.js ${required} (found ${nodejs})`]
  const links = new Map<string, string>()
  for (const [name, range] of Object.entries(dependencies)) {
    const existing = installedPackage(name)
    if (existing && satisfies(existing.version, range)) links.set(name, existing.folder)
    else faults.push(`${name} ${range} (${existing ? `found ${existing.version}` : 'not installed'})`)
  }
  if (faults.length > 0) {
    const remedy = `Stop this node, install ${version} with npm, and start it again`
    const message = `Version ${version} needs ${faults.join('; ')}, but an upgrade cannot install packages. ${remedy}`
    throw new DeployError('P2P_BUNDLE_DEPENDENCY', message, { faults })
  }
  const modules = join(folder, 'node_modules')
  await rm(modules, { recursive: true, force: true })
  for (const [name, target] of links) {
    await mkdir(dirname(join(modules, name)), { recursive: true, mode: 0o700 })
    // Unlike a symbolic link, a junction needs no privilege on Windows. Other systems ignore the type.
    const isLinked = await symlink(target, join(modules, name), 'junction').then(
      () => existsSync(join(modules, name, 'package.json')),
      () => false,
    )
    if (!isLinked) return copyDependencies(folder)
  }
}

/** For file systems without links. */
async function copyDependencies(folder: string): Promise<void> {
  await rm(join(folder, 'node_modules'), { recursive: true, force: true })
  for (const [at, source] of await placePackages(folder, releaseDirectory()))
    await cp(source, join(folder, at), { recursive: true })
}

interface PackageJson {
  version: string
  dependencies?: Record<string, string>
  engines?: Record<string, string>
}

async function readPackage(folder: string): Promise<PackageJson> {
  try {
    return JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as PackageJson
  } catch (error) {
    throw new DeployError('P2P_BUNDLE_INVALID', `Cannot read the release's package.json: ${messageOf(error)}`)
  }
}
