import { createHash } from 'node:crypto'
import { createReadStream, existsSync } from 'node:fs'
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import type { Architecture } from '../../base/system/architecture.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { VERSION } from '../../base/version.ts'
import { NODE_SECRETS } from '../../config/index.ts'
import { invocationOf, nodejsDirectories, runChild } from '../../platform/os/index.ts'
import { installedPackage, releaseDirectory } from '../../platform/release-files.ts'
import { writeReleaseArchive } from './release-archive.ts'

/** An archive that is ready to be downloaded. */
export interface ForeignArchive {
  file: string
  sizeBytes: number
  /** SHA-256 of the archive, lower-case hex. */
  digest: string
}

const NPM_TIMEOUT_MS = 10 * 60_000

/**
 * Returns the running release for Linux machines that cannot run this coordinator's own Node.js. Uses the archive of `npm run package` if
 * an operator has put it in `directory`, and otherwise fetches Node.js, npm and the dependencies with npm.
 * @param machine what the error message calls this machine
 * @throws {DeployError} P2P_DEPLOY_REFUSED naming the file to provide
 */
export async function foreignBuild(
  architecture: Architecture,
  directory: string,
  signal: AbortSignal,
  machine = 'the coordinator',
): Promise<ForeignArchive> {
  const provided = providedArchive(architecture, directory)
  if (existsSync(provided)) return buildAt(provided)
  const work = join(directory, `fetching-${architecture}`)
  try {
    await rm(work, { recursive: true, force: true })
    const node = await fetchNode(architecture, join(work, 'node'), signal)
    const packages = join(work, 'packages')
    const platform = ['--os=linux', `--cpu=${architecture}`, '--libc=glibc']
    await npmInstall(packages, [...platform, ...(await dependencies())], signal)
    const npm = join(packages, 'node_modules', 'npm')
    const unfinished = join(work, 'archive')
    const { sizeBytes, digest } = await writeReleaseArchive(unfinished, { node, packages, npm }, signal)
    const file = join(directory, `fetched-${architecture}.tar.gz`)
    await rename(unfinished, file)
    return { file, sizeBytes, digest }
  } catch (error) {
    signal.throwIfAborted()
    // The install script cannot print double quotes or line breaks.
    const reason = messageOf(error)
      .replaceAll(/["\s]+/g, ' ')
      .slice(0, 300)
    const fix = `Build the archive with npm run package, copy it to ${provided} on ${machine}, and run the command again`
    throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot get the build for Linux on ${architecture}: ${reason}. ${fix}`)
  } finally {
    await rm(work, { recursive: true, force: true })
  }
}

/** Returns the path at which a user can provide the archive of `npm run package`. */
export function providedArchive(architecture: Architecture, directory: string): string {
  return join(directory, `p2p-core-${VERSION}-linux-${architecture}.tar.gz`)
}

export async function buildAt(file: string): Promise<ForeignArchive> {
  return { file, sizeBytes: (await stat(file)).size, digest: await digestOf(file) }
}

/** @returns the path of the binary, which matches the checksum that this release pins */
async function fetchNode(architecture: Architecture, folder: string, signal: AbortSignal): Promise<string> {
  const { version, packages, sha256 } = PINNED_NODE
  const name = packages[`linux-${architecture}`] as string
  // npm installs a package for another platform only with --force.
  await npmInstall(folder, ['--force', `${name}@${version}`], signal)
  const node = join(folder, 'node_modules', name, 'bin', 'node')
  if ((await digestOf(node)) === sha256[`linux-${architecture}`]) return node
  throw new Error(`${name}@${version} does not match the pinned checksum`)
}

/** Returns npm, and the dependencies at the versions that this coordinator runs. */
async function dependencies(): Promise<string[]> {
  const packageJson = await readOwnFile<{ dependencies: Record<string, string> }>('package.json')
  const { npm } = PINNED_NODE
  const own = Object.entries(packageJson.dependencies).map(
    ([name, range]) => `${name}@${installedPackage(name)?.version ?? range}`,
  )
  return [...own, `npm@${npm}`]
}

/** npm verifies each package against the registry's checksum. No code from the packages runs on this machine. */
async function npmInstall(folder: string, words: readonly string[], signal: AbortSignal): Promise<void> {
  await mkdir(folder, { recursive: true })
  await writeFile(join(folder, 'package.json'), '{}')
  const flags = [
    '--ignore-scripts',
    '--include=optional',
    '--no-global',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
    '--fetch-retry-mintimeout=1000',
    '--fetch-retry-maxtimeout=3000',
  ]
  const npm = process.platform === 'win32' ? 'npm.cmd' : 'npm'
  // A system user may have no home directory for the cache.
  const {
    command,
    args,
    env: added,
    windowsVerbatimArguments,
  } = invocationOf([npm, 'install', '--prefix=.', '--cache=cache', ...flags, ...words])
  const env: NodeJS.ProcessEnv = {
    ...process.env,
    ...added,
    NODE_OPTIONS: '',
    PATH: [process.env['PATH'], ...nodejsDirectories()].join(delimiter),
  }
  for (const name of NODE_SECRETS) delete env[name]
  const options = { cwd: folder, env, signal, timeout: NPM_TIMEOUT_MS, windowsHide: true, windowsVerbatimArguments }
  await runChild(command, args, options).catch((error: unknown) => {
    if (systemCode(error) === 'ENOENT') throw new Error('npm is not installed')
    // The rest of npm's output may contain the registry's credentials.
    const code = /npm (?:error|ERR!) code (\w+)/.exec(messageOf(error))?.[1]
    throw new Error(code === undefined ? 'npm install failed' : `npm install failed with ${code}`)
  })
}

async function readOwnFile<T>(path: string): Promise<T> {
  return JSON.parse(await readFile(join(releaseDirectory(), path), 'utf8')) as T
}

export async function digestOf(file: string): Promise<string> {
  const hash = createHash('sha256')
  for await (const piece of createReadStream(file)) hash.update(piece as Buffer)
  return hash.digest('hex')
}
