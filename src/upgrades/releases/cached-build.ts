import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { glob, mkdir, mkdtemp, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Architecture } from '../../base/system/architecture.ts'
import { messageOf } from '../../base/errors.ts'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { releaseDirectory } from '../../platform/release-files.ts'
import { type ForeignArchive, buildAt, digestOf, foreignBuild, providedArchive } from './foreign-build.ts'
import { type NodeLibraries, nodeLibraries } from './node-libraries.ts'
import { npmPackage, ownNpm } from './own-npm.ts'
import { writeReleaseArchive } from './release-archive.ts'

/**
 * Returns the running release as an archive for Linux servers, with the pinned Node.js and npm. Keeps the latest one of each architecture in `directory`.
 * @param say receives progress and warnings
 * @throws {DeployError} P2P_DEPLOY_REFUSED naming the file to provide
 */
export async function cachedBuild(
  architecture: Architecture,
  directory: string,
  say: (text: string) => void,
): Promise<ForeignArchive> {
  const name = `${architecture}-${await releaseStamp()}.tar.gz`
  const file = join(directory, name)
  const ready = [providedArchive(architecture, directory), file].find((path) => existsSync(path))
  if (ready !== undefined) return buildAt(ready)
  say(`Building the archive for Linux on ${architecture}, which is kept in ${directory}`)
  await mkdir(directory, { recursive: true })
  for (const old of await readdir(directory)) {
    if (old.startsWith(`${architecture}-`) && old !== name)
      await rm(join(directory, old), { recursive: true, force: true })
  }
  const { signal } = new AbortController()
  const own = await ownRuntime(architecture)
  if (!own?.isPinned) {
    try {
      await rename((await foreignBuild(architecture, directory, signal, 'this computer')).file, file)
      return await buildAt(file)
    } catch (error) {
      if (!own) throw error
      say(
        `Warning: the servers get this computer's Node.js ${process.versions.node} and npm ${npmPackage(own.npm).version}, not ${PINNED_NODE.version} and ${PINNED_NODE.npm}. ${messageOf(error)}`,
      )
    }
  }
  const work = await mkdtemp(join(directory, `${architecture}-`))
  await writeReleaseArchive(join(work, name), own, signal)
  // The next run deletes this one, and tries the registry again.
  if (!own.isPinned) return buildAt(join(work, name))
  await rename(join(work, name), file)
  await rm(work, { recursive: true })
  return buildAt(file)
}

/** Returns this computer's Node.js and npm, if they would run on the servers. */
async function ownRuntime(
  architecture: Architecture,
): Promise<(NodeLibraries & { npm: string; isPinned: boolean }) | undefined> {
  if (process.platform !== 'linux' || process.arch !== architecture) return undefined
  const libraries = await nodeLibraries()
  const npm = ownNpm()
  if (libraries.ofSystem.length > 0 || !libraries.loader?.includes('ld-linux') || npm === undefined) return undefined
  const isPinned =
    npmPackage(npm).version === PINNED_NODE.npm &&
    (await digestOf(process.execPath)) === PINNED_NODE.sha256[`linux-${architecture}`]
  return { ...libraries, npm, isPinned }
}

/** The version is not enough, because a clone is rebuilt without changing it. */
async function releaseStamp(): Promise<string> {
  const cwd = releaseDirectory()
  const parts = [cwd]
  for await (const path of glob(
    ['package.json', 'dist/*.js', 'dist/chunks/*.js', 'dist/python/**/*.py', 'templates/{install,apps/*}/*'],
    {
      cwd,
    },
  )) {
    const { size, mtimeMs } = await stat(join(cwd, path))
    parts.push(`${path} ${size} ${mtimeMs}`)
  }
  return hash('sha256', parts.toSorted().join('\n')).slice(0, 16)
}
