import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { glob, mkdir, mkdtemp, readdir, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { Architecture } from '../../base/architecture.ts'
import { releaseDirectory } from '../release-files.ts'
import { type Build, buildAt, foreignBuild, providedArchive } from './foreign-build.ts'
import { nodeLibraries } from './node-libraries.ts'
import { ownNpm } from './own-npm.ts'
import { writeReleaseArchive } from './release-archive.ts'

/**
 * Returns the running release as an archive for Linux servers, and keeps the latest one of each architecture in `directory`.
 * @param onBuild called if the archive has to be built first
 * @throws {DeployError} P2P_DEPLOY_REFUSED naming the file to provide
 */
export async function cachedBuild(architecture: Architecture, directory: string, onBuild: () => void): Promise<Build> {
  const name = `${architecture}-${await releaseStamp()}.tar.gz`
  const file = join(directory, name)
  const ready = [providedArchive(architecture, directory), file].find((path) => existsSync(path))
  if (ready !== undefined) return buildAt(ready)
  onBuild()
  await mkdir(directory, { recursive: true })
  for (const old of await readdir(directory)) {
    if (old.startsWith(`${architecture}-`) && old !== name)
      await rm(join(directory, old), { recursive: true, force: true })
  }
  const { signal } = new AbortController()
  const libraries = process.platform === 'linux' && process.arch === architecture ? await nodeLibraries() : undefined
  if (libraries?.ofSystem.length === 0 && libraries.loader?.includes('ld-linux') && ownNpm() !== undefined) {
    const work = await mkdtemp(join(directory, `${architecture}-`))
    await writeReleaseArchive(join(work, name), libraries, signal)
    await rename(join(work, name), file)
    await rm(work, { recursive: true })
  } else {
    await rename((await foreignBuild(architecture, directory, signal, 'this computer')).file, file)
  }
  return buildAt(file)
}

/** The version is not enough, because a clone is rebuilt without changing it. */
async function releaseStamp(): Promise<string> {
  const cwd = releaseDirectory()
  const parts = [process.version, cwd]
  for await (const path of glob(['package.json', 'dist/*.js', 'dist/chunks/*.js', 'templates/install/*'], { cwd })) {
    const { size, mtimeMs } = await stat(join(cwd, path))
    parts.push(`${path} ${size} ${mtimeMs}`)
  }
  return hash('sha256', parts.toSorted().join('\n')).slice(0, 16)
}
