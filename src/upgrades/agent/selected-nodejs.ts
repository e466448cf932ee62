import { existsSync, linkSync, mkdirSync, realpathSync, renameSync, rmSync, statSync } from 'node:fs'
import { chmod, link, mkdir, rm } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { clean, gt } from 'semver'
import { DeployError } from '../../base/errors.ts'
import { ARCHITECTURES } from '../../base/system/architecture.ts'
import { installedNodejs, tryChild } from '../../platform/os/index.ts'
import { bundledNodejsPath, INSTALLED_NODEJS, NODEJS_FOLDER } from '../contract/nodejs.ts'

/*
 * Every release on a node may have a binary of Node.js that an upgrade delivered. Without one, it runs on the installed Node.js. Selecting a
 * release thus selects its Node.js, and a rollback takes both back.
 */

const VERSION_TIMEOUT_MS = 30_000
const REASON_CHARACTERS_MAX = 200
/** Programs that run as another user need to execute it too. */
const BINARY_MODE = 0o755

/** Returns where an unpacked release has its delivered Node.js. The file need not exist. */
export function nodejsOfRelease(folder: string): string {
  return join(folder, NODEJS_FOLDER, 'selected')
}

/** The same for the installed release, whose own folder is read-only. */
export function nodejsOfInstalledRelease(stateDirectory: string): string {
  return resolve(stateDirectory, NODEJS_FOLDER, 'of-installed-release')
}

/**
 * Gives an unpacked release the Node.js in its bundle, or else the one that runs now.
 * @returns the version that the release will run on
 * @throws {DeployError} P2P_DEPLOY_REFUSED if that Node.js does not run on this machine
 */
export async function provideNodejs(folder: string): Promise<string> {
  const source = requestedBinary(folder)
  const selected = nodejsOfRelease(folder)
  await rm(selected, { force: true })
  if (source === undefined) return installedNodejs().version

  await mkdir(dirname(selected), { recursive: true })
  await link(source, selected)
  await chmod(selected, BINARY_MODE)
  return versionOf(selected)
}

/** @returns undefined for the installed Node.js */
function requestedBinary(folder: string): string | undefined {
  if (existsSync(join(folder, bundledNodejsPath(INSTALLED_NODEJS)))) return undefined

  const bundled = ARCHITECTURES.filter((each) => existsSync(join(folder, bundledNodejsPath(each))))
  if (bundled.length === 0) return installedNodejs().isRunning ? undefined : process.execPath

  const own = bundled.find((each) => each === process.arch && process.platform === 'linux')
  if (own !== undefined) return join(folder, bundledNodejsPath(own))

  const message = `The upgrade has no Node.js for ${process.platform} on ${process.arch}. Run p2p upgrade again`
  throw new DeployError('P2P_DEPLOY_REFUSED', message)
}

/**
 * Finds the Node.js that the starting release must run on. A delivered one always runs from the same path, because programs that outlive the
 * node process use that path long after their release's folder is gone.
 * @param selected the release's delivered Node.js, which need not exist
 * @returns undefined if this process already is the right Node.js
 * @throws {DeployError} P2P_DEPLOY_REFUSED if the delivered one does not run
 */
export async function nodejsToSwitchTo(stateDirectory: string, selected: string): Promise<string | undefined> {
  const installed = installedNodejs()
  if (!existsSync(selected)) return installed.isRunning ? undefined : installed.path

  const path = join(realpathSync(stateDirectory), NODEJS_FOLDER, 'node')
  if (process.execPath === path && isSameFile(path, selected)) return undefined

  await versionOf(selected)
  replaceWithLink(selected, path)
  return path
}

/** A newly installed release takes over the Node.js of the release that it replaces, so that it cannot bring back a flaw. */
export function handOverNodejs(stateDirectory: string, folder: string): void {
  const inherited = nodejsOfInstalledRelease(stateDirectory)
  if (existsSync(nodejsOfRelease(folder))) replaceWithLink(nodejsOfRelease(folder), inherited)
  else rmSync(inherited, { force: true })
}

/** Ends what {@link handOverNodejs} began, once the installed Node.js has caught up. @throws as {@link nodejsToSwitchTo} does */
export async function dropOutdatedNodejs(stateDirectory: string): Promise<void> {
  const inherited = nodejsOfInstalledRelease(stateDirectory)
  if (existsSync(inherited) && !gt(await versionOf(inherited), installedNodejs().version)) rmSync(inherited)
}

async function versionOf(binary: string): Promise<string> {
  const { error, stdout, stderr } = await tryChild(binary, ['--version'], { timeout: VERSION_TIMEOUT_MS })
  const version = error ? null : clean(stdout)
  if (version !== null) return version

  // The dynamic loader starts each of its messages with the binary's path.
  const reason =
    stderr.replaceAll(`${binary}: `, '').trim() || (error?.signal ?? error?.code ?? 'it printed no version')
  const fix = 'It needs Linux with glibc and libatomic, and a state_directory that is not mounted with noexec'
  const message = `The delivered Node.js does not run on this machine (${`${reason}`.slice(0, REASON_CHARACTERS_MAX)}). ${fix}`
  throw new DeployError('P2P_DEPLOY_REFUSED', message)
}

function isSameFile(path: string, existing: string): boolean {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino === statSync(existing, { bigint: true }).ino
}

function replaceWithLink(source: string, path: string): void {
  if (isSameFile(path, source)) return

  const temporary = `${path}.new`
  mkdirSync(dirname(path), { recursive: true })
  rmSync(temporary, { force: true })
  linkSync(source, temporary)
  renameSync(temporary, path)
}
