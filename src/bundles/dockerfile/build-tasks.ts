/* The build tool's tasks before and after a node's engine builds an image. They share the directory `work`. */
import { createWriteStream, lstatSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { pack } from 'tar-stream'
import type { BundleManifest } from '../archive/bundle-manifest.ts'
import { fileOnDisk } from '../archive/packed-file.ts'
import { type FileContent, readBundle } from '../archive/read-bundle.ts'
import { packFiles } from '../archive/write-bundle.ts'
import { staysInside } from '../build/links.ts'
import type { SourceBundle } from '../build/prepare-folder.ts'
import {
  BUILT_LIST_NAME,
  type BuiltFile,
  CONTEXT_ARCHIVE,
  type ContextRequest,
  ENGINE_DOCKERFILE,
} from '../contract/build.ts'
import { type ImageConfig, parseImageConfig } from '../image/bundle-image.ts'
import { gzippedLayer, SavedArchive } from '../image/saved-image.ts'
import { CONTEXT_FOLDER, CONTEXT_SETTINGS_PATH, type ContextSettings } from './image-source.ts'
import { translateDockerfile } from './translate.ts'

const MANIFEST_FILE = 'manifest.json'
const MOUNTS_FOLDER = 'mounts'
/** Stopping a task means killing its process. */
const { signal } = new AbortController()

/** Writes the archive that the engine builds, and keeps what {@link packBuiltImage} needs of the source. */
export async function prepareContext(
  work: string,
  { content, ...bundle }: SourceBundle,
  { args, label, tags }: ContextRequest,
): Promise<void> {
  const archive = pack()
  const written = pipeline(archive, createWriteStream(join(work, CONTEXT_ARCHIVE)))
  // The engine removes what this file lists, and must not apply the source's rules a second time.
  archive.entry({ name: '.dockerignore' }, `.dockerignore\n${ENGINE_DOCKERFILE}\n`)
  const isFree = (name: string): boolean => name !== '.dockerignore' && name.split('/')[0] !== ENGINE_DOCKERFILE
  let settings = ''
  const source = await readBundle(content, {
    ...bundle,
    signal,
    async onFile({ path, sizeBytes: size, isExecutable }, parts) {
      const [name, mode] = [path.slice(CONTEXT_FOLDER.length), isExecutable ? 0o755 : 0o644]
      if (path === CONTEXT_SETTINGS_PATH) settings = await text(copied(parts))
      else if (!path.startsWith(CONTEXT_FOLDER)) {
        mkdirSync(dirname(join(work, MOUNTS_FOLDER, path)), { recursive: true })
        await writeFile(join(work, MOUNTS_FOLDER, path), parts, { mode })
      } else if (isFree(name)) await pipeline(copied(parts), archive.entry({ name, size, mode }))
      else for await (const _ of parts);
    },
  })
  const { dockerfile, links } = JSON.parse(settings) as ContextSettings
  const baseOf = async (name: string): Promise<{ tag: string; config: ImageConfig }> => {
    const index = source.bases?.findIndex((base) => base.name === name) ?? -1
    const [base, tag] = [source.bases?.[index], tags[index]]
    if (!base || !tag) throw new Error(`The source lacks the base image ${name}. Deploy again`)
    return { tag, config: parseImageConfig(base.config) }
  }
  archive.entry({ name: ENGINE_DOCKERFILE }, (await translateDockerfile(dockerfile, { args, label, baseOf })).text)
  for (const [name, linkname] of Object.entries(links)) {
    // No entry may lead through a link, or it could replace the Dockerfile.
    const isPlain = name.split('/').every((part, index, all) => {
      return !/^\.{0,2}$/.test(part) && !Object.hasOwn(links, all.slice(0, index).join('/'))
    })
    if (isPlain && isFree(name) && staysInside(name, linkname)) archive.entry({ name, linkname, type: 'symlink' })
  }
  archive.finalize()
  await written
  const files = source.files.filter(({ path }) => path !== CONTEXT_SETTINGS_PATH && !path.startsWith(CONTEXT_FOLDER))
  writeFileSync(join(work, MANIFEST_FILE), JSON.stringify({ ...source, files }))
}

/** Packs the source's manifest and mounts with the image that was built. Layers of the base images are already stored. */
export async function packBuiltImage(work: string, saved: Readable, directory: string): Promise<void> {
  const source = JSON.parse(readFileSync(join(work, MANIFEST_FILE), 'utf8')) as BundleManifest
  const { service, version, kind, manifest, image: planned, bases = [] } = source
  // In a sandbox, `work` is another mount, so a layer could not be renamed from there.
  const spooled = join(directory, 'saved')
  mkdirSync(spooled)
  const archive = new SavedArchive(spooled)
  await archive.spool(saved)
  const [built] = await archive.images()
  if (!built || !planned) throw new Error("The container engine exported no image. Check the engine's log")
  requireDeclaredVolumes(built.facts, parseImageConfig(planned.config))
  const known = new Map(bases.flatMap(({ layers }) => layers).map((layer) => [layer.diffId, layer]))
  const added: BuiltFile[] = []
  for (const [index, diffId] of built.facts.diffIds.entries()) {
    if (known.has(diffId)) continue
    const original = built.layerFiles[index]
    if (original === undefined)
      throw new Error(`The container engine exported the image without its layer ${index + 1}`)
    const { file, digest, sizeBytes } = await gzippedLayer(original, signal)
    renameSync(file, join(directory, digest))
    rmSync(original, { force: true })
    known.set(diffId, { diffId, digest, sizeBytes })
    added.push({ diffId, digest, sizeBytes })
  }
  rmSync(spooled, { recursive: true })
  const image = { ...planned, config: built.config, layers: built.facts.diffIds.flatMap((id) => known.get(id) ?? []) }
  const mounted = source.files.map(({ path }) => {
    const absolute = join(work, MOUNTS_FOLDER, path)
    return fileOnDisk(path, absolute, lstatSync(absolute))
  })
  const output = join(directory, 'bundle')
  const { digest, sizeBytes } = await packFiles(mounted, { service, version, kind, manifest, image }, output, signal)
  renameSync(output, join(directory, digest))
  writeFileSync(join(directory, BUILT_LIST_NAME), JSON.stringify([...added, { digest, sizeBytes }]))
}

/** The data of a volume that the manifest lacks would be lost at every restart. */
function requireDeclaredVolumes(built: ImageConfig, planned: ImageConfig): void {
  const pathsOf = ({ Volumes }: ImageConfig): string[] =>
    Object.keys(Volumes ?? {}).map((path) => posix.resolve('/', path))
  const missed = pathsOf(built).find((path) => !pathsOf(planned).includes(path))
  if (missed !== undefined)
    throw new Error(`The deploy did not foresee the VOLUME ${missed}. Write its path without variables`)
}

/** The reader may reuse a chunk's memory. */
async function* copied(parts: FileContent): AsyncGenerator<Buffer> {
  for await (const part of parts) yield Buffer.from(part)
}
