import { createHash } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { glob, readdir, readFile, realpath, stat } from 'node:fs/promises'
import { basename, join, posix, sep } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { constants, createGzip } from 'node:zlib'
import { isWithin } from '../../base/system/is-within.ts'
import { isExecutableFile } from '../../platform/os/index.ts'
import type { NodeLibraries } from './node-libraries.ts'
import { NPM_CONTENTS, NPM_FOLDER, NPM_LINKS, ownNpm } from './own-npm.ts'
import { installedPackage, releaseDirectory } from '../../platform/release-files.ts'

/** An archive of the running release and a Node.js binary. */
export interface ReleaseArchive {
  sizeBytes: number
  /** Total size of the unpacked files. */
  unpackedBytes: number
  /** SHA-256 of the archive, lower-case hex. */
  digest: string
}

/** The platform-specific parts of an archive. */
export interface ArchiveRuntime extends Partial<Pick<NodeLibraries, 'beside' | 'runtime'>> {
  /** Path of the Node.js binary. Defaults to the running binary. */
  node?: string
  /** Directory whose `node_modules` holds the dependencies. Defaults to the running release. */
  packages?: string
  /** Directory of npm. Defaults to this machine's, if it has one that can be copied. */
  npm?: string
}

interface ArchiveEntry {
  /** Path relative to `p2p-core/`. */
  name: string
  source: string
  mode: number
  size: number
  mtime: Date
}

interface PackageFile {
  dependencies?: Record<string, string>
  optionalDependencies?: Record<string, string>
  files: string[]
}

/** This directory is left out of the archive because, in a Git clone, it holds the configuration of local nodes. */
const NOT_PACKED = 'config'
/** Files are read and hashed in chunks of this size, which take a fraction of a millisecond each. */
const PIECE_BYTES = 256 * 1_024

/**
 * Writes the archive as a gzipped tar file. The top-level directory, `p2p-core`, contains `bin/p2p`, `lib/node` (plus the libraries that
 * Node.js loads by relative path), `lib/npm`, `lib/p2p-core` (the package and its dependencies) and `lib/shared` (libraries that a minimal
 * machine may lack).
 * @param file path of the archive; an existing file is replaced
 */
export async function writeReleaseArchive(
  file: string,
  runtime: ArchiveRuntime,
  signal: AbortSignal,
): Promise<ReleaseArchive> {
  const { pack } = await import('tar-stream')
  const npm = runtime.npm ?? ownNpm()
  const entries = await archiveEntries(runtime, npm)
  const archive = pack()
  const hash = createHash('sha256')
  let sizeBytes = 0
  async function* countBytes(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of source) {
      hash.update(piece)
      sizeBytes += piece.length
      yield piece
    }
  }
  const fill = async (): Promise<void> => {
    for (const { name, source, ...facts } of entries) {
      const entry = archive.entry({ name: `p2p-core/${name}`, ...facts })
      await pipeline(createReadStream(source, { highWaterMark: PIECE_BYTES }), entry, { signal })
    }
    for (const [name, linkname] of npm === undefined ? [] : Object.entries(NPM_LINKS))
      archive.entry({ name: `p2p-core/${name}`, type: 'symlink', linkname })
    archive.finalize()
  }
  // Maximum compression would take four times as long and save only 10%.
  const gzip = createGzip({ level: constants.Z_BEST_SPEED, chunkSize: PIECE_BYTES })
  const written = pipeline(archive, gzip, countBytes, createWriteStream(file, { mode: 0o600 }), { signal })
  await Promise.all([
    written,
    fill().catch((error: unknown) => {
      archive.destroy(error as Error)
      throw error
    }),
  ])
  const unpackedBytes = entries.reduce((sum, entry) => sum + entry.size, 0)
  return { sizeBytes, unpackedBytes, digest: hash.digest('hex') }
}

async function archiveEntries(parts: ArchiveRuntime, npm: string | undefined): Promise<ArchiveEntry[]> {
  const { node = process.execPath, packages, beside = [], runtime = [] } = parts
  const program = releaseDirectory()
  const sources = new Map([
    ['bin/p2p', join(program, 'bin', 'p2p.sh')],
    ['lib/node', node],
  ])
  for (const [place, library] of beside) sources.set(posix.join('lib', place), library)
  for (const library of runtime) sources.set(`lib/shared/${basename(library)}`, library)
  for (const [name, source] of await ownReleaseFiles()) sources.set(`lib/p2p-core/${name}`, source)
  for (const [at, folder] of await placePackages(program, packages, packages && (await realpath(packages))))
    await addFiles(sources, folder, '', `lib/p2p-core/${at}`)
  if (npm !== undefined) for (const name of NPM_CONTENTS) await addFiles(sources, npm, name, NPM_FOLDER, true)
  const entries: ArchiveEntry[] = []
  for (const [name, source] of sources) {
    const { mode, size, mtime } = await stat(source)
    const isExecutable = isExecutableFile(source, mode) || name === 'bin/p2p'
    entries.push({ name, source, mode: isExecutable ? 0o755 : 0o644, size, mtime })
  }
  return entries
}

/** Lists the files of the running release without its dependencies. Maps each path within the package to the file on this machine. */
export async function ownReleaseFiles(): Promise<Map<string, string>> {
  const program = releaseDirectory()
  const { files } = await readPackage(program)
  const sources = new Map<string, string>()

  for (const pattern of ['package.json', ...files.filter((each) => each !== NOT_PACKED)]) {
    for await (const found of glob(pattern, { cwd: program }))
      await addFiles(sources, program, found.replaceAll(sep, '/'), '.')
  }
  return sources
}

/** Adds a file, or all files under a directory. By default, `node_modules` is skipped, because packages are added individually. */
async function addFiles(
  sources: Map<string, string>,
  folder: string,
  path: string,
  at: string,
  withPackages = false,
): Promise<void> {
  const source = join(folder, path)
  if ((await stat(source)).isFile()) {
    sources.set(posix.join(at, path), source)
    return
  }
  for (const entry of await readdir(source, { withFileTypes: true })) {
    const isNeeded = entry.isDirectory() ? withPackages || entry.name !== 'node_modules' : entry.isFile()
    if (isNeeded) await addFiles(sources, folder, path === '' ? entry.name : `${path}/${entry.name}`, at, withPackages)
  }
}

/**
 * Finds all dependencies of a release. Returns a map from each dependency's path inside the release to its directory on this machine.
 * @param installed the directory from which the release's direct dependencies are resolved
 * @param within if set, packages outside this real path are ignored
 */
export async function placePackages(
  program: string,
  installed = program,
  within?: string,
): Promise<Map<string, string>> {
  const placed = new Map<string, string>()
  const place = async (folder: string, at: string): Promise<void> => {
    const { dependencies, optionalDependencies } = await readPackage(folder)
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
      const found = installedPackage(name, folder === program ? installed : folder)?.folder
      // Native code for another platform is not installed here.
      if (found === undefined) continue
      // Resolution continues in parent directories, which may hold an unrelated project's packages for this platform.
      if (within !== undefined && !isWithin(found, within)) continue
      const shared = `node_modules/${name}`
      const isOther = placed.has(shared) && placed.get(shared) !== found
      const target = isOther ? `${at}/node_modules/${name}` : shared
      if (placed.has(target)) continue
      placed.set(target, found)
      await place(found, target)
    }
  }
  await place(program, '.')
  return placed
}

async function readPackage(folder: string): Promise<PackageFile> {
  return JSON.parse(await readFile(join(folder, 'package.json'), 'utf8')) as PackageFile
}
