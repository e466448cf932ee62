/* The build tool's tasks before and after a node's engine builds an image. They share the directory `work`. */
import { lstatSync, mkdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { messageOf } from '../../base/errors.ts'
import { VARIABLE_NAME } from '../../base/text/variables.ts'
import type { BundleManifest } from '../../bundles/archive/bundle-manifest.ts'
import { fileOnDisk } from '../../bundles/archive/packed-file.ts'
import { type FileContent, readBundle } from '../../bundles/archive/read-bundle.ts'
import { packFiles } from '../../bundles/archive/write-bundle.ts'
import { staysInside } from '../tool/links.ts'
import type { SourceBundle } from '../tool/prepare-folder.ts'
import {
  BUILT_LIST_NAME,
  type BuiltImage,
  CONTEXT_DIRECTORY,
  type ContextRequest,
  DOCKERFILES_NAME,
  type PreparedDockerfiles,
} from '../../bundles/contract/build.ts'
import { type ImageConfig, parseImageConfig } from '../../bundles/image/bundle-image.ts'
import { gzippedLayer, SavedArchive } from '../../bundles/image/saved-image.ts'
import { CONTEXT_FOLDER, CONTEXT_SETTINGS_PATH, type ContextSettings } from './image-source.ts'
import { forBuildKit } from './for-buildkit.ts'
import { forClassicBuilder } from './for-classic-builder.ts'
import { planDockerfile } from './stages.ts'
import { ALL_ARGUMENTS } from './syntax.ts'

const MANIFEST_FILE = 'manifest.json'
const MOUNTS_FOLDER = 'mounts'
/** Stopping a task means killing its process. */
const { signal } = new AbortController()

/** Unpacks the build context, writes the Dockerfile for each builder, and keeps what {@link packBuiltImage} needs of the source. */
export async function prepareContext(
  work: string,
  { content, ...bundle }: SourceBundle,
  { args, label, tags, isCurrent }: ContextRequest,
): Promise<void> {
  const context = join(work, CONTEXT_DIRECTORY)
  mkdirSync(context)
  let settings = ''
  const source = await readBundle(content, {
    ...bundle,
    signal,
    async onFile({ path, isExecutable }, parts) {
      const file = path.startsWith(CONTEXT_FOLDER)
        ? join(context, path.slice(CONTEXT_FOLDER.length))
        : join(work, MOUNTS_FOLDER, path)
      if (path === CONTEXT_SETTINGS_PATH) settings = await text(copied(parts))
      else await writeFile(withFolder(file), parts, { mode: isExecutable ? 0o755 : 0o644 })
    },
  })
  const { dockerfile, links } = JSON.parse(settings) as ContextSettings
  const baseOf = async (name: string): Promise<{ tag: string; config: ImageConfig }> => {
    const index = source.bases?.findIndex((base) => base.name === name) ?? -1
    const base = source.bases?.[index]
    const tag = tags[index]
    if (!base || !tag) throw new Error(`The source lacks the base image ${name}. Deploy again`)
    return { tag, config: parseImageConfig(base.config) }
  }
  const names = Object.keys(args).filter((name) => VARIABLE_NAME.test(name))
  dockerfile.text = dockerfile.text.replace(ALL_ARGUMENTS, names.length > 0 ? `ARG ${names.sort().join(' ')}` : '')
  const plan = await planDockerfile(dockerfile, { args, baseOf })
  const prepared: PreparedDockerfiles = {
    buildKit: textOrRefusal(() => forBuildKit(plan, isCurrent)),
    classic: textOrRefusal(() => forClassicBuilder(plan, label)),
    target: plan.stages.at(-1)?.tag ?? '',
  }
  writeFileSync(join(work, DOCKERFILES_NAME), JSON.stringify(prepared))
  for (const [name, target] of Object.entries(links)) {
    // No entry may lead through a link, or it could leave the context.
    const isPlain = name.split('/').every((part, index, all) => {
      return !/^\.{0,2}$/.test(part) && !Object.hasOwn(links, all.slice(0, index).join('/'))
    })
    if (isPlain && name.isWellFormed() && staysInside(name, target))
      symlinkSync(target, withFolder(join(context, name)))
  }
  // A builder must not apply the source's rules a second time.
  rmSync(join(context, '.dockerignore'), { recursive: true, force: true })
  const files = source.files.filter(({ path }) => path !== CONTEXT_SETTINGS_PATH && !path.startsWith(CONTEXT_FOLDER))
  writeFileSync(join(work, MANIFEST_FILE), JSON.stringify({ ...source, files }))
}

function withFolder(file: string): string {
  mkdirSync(dirname(file), { recursive: true })
  return file
}

function textOrRefusal(write: () => string): PreparedDockerfiles['classic'] {
  try {
    return { text: write() }
  } catch (error) {
    return { refusal: messageOf(error) }
  }
}

function sourceOf(work: string): BundleManifest {
  return JSON.parse(readFileSync(join(work, MANIFEST_FILE), 'utf8')) as BundleManifest
}

/** Stores the new layers from the output of `docker save` in the directory. */
export async function extractLayers(work: string, saved: Readable, directory: string): Promise<BuiltImage> {
  // In a sandbox, `work` is another mount, so a layer could not be renamed from there.
  const spooled = join(directory, 'saved')
  mkdirSync(spooled)
  const archive = new SavedArchive(spooled)
  await archive.spool(saved)
  const [built] = await archive.images()
  if (!built) throw new Error("The container engine exported no image. Check the engine's log")
  const known = new Set(sourceOf(work).bases?.flatMap(({ layers }) => layers.map(({ diffId }) => diffId)))
  const added: BuiltImage['layers'] = []
  for (const [index, diffId] of built.facts.diffIds.entries()) {
    if (known.has(diffId)) continue
    const original = built.layerFiles[index]
    if (original === undefined)
      throw new Error(`The container engine exported the image without its layer ${index + 1}`)
    const { file, digest, sizeBytes } = await gzippedLayer(original, signal)
    renameSync(file, join(directory, digest))
    rmSync(original, { force: true })
    known.add(diffId)
    added.push({ diffId, digest, sizeBytes })
  }
  rmSync(spooled, { recursive: true })
  return { config: built.config, layers: added }
}

/** Packs the source's manifest and mounts with the image that was built. Layers of the base images are already stored. */
export async function packBuiltImage(
  work: string,
  { config, layers: added }: BuiltImage,
  directory: string,
): Promise<void> {
  const source = sourceOf(work)
  const { service, version, kind, manifest, image: planned, bases = [] } = source
  const facts = parseImageConfig(config)
  requireDeclaredVolumes(facts, parseImageConfig(planned?.config ?? ''))
  const known = new Map([...bases.flatMap(({ layers }) => layers), ...added].map((layer) => [layer.diffId, layer]))
  const image = { ...planned, config, layers: facts.diffIds.flatMap((id) => known.get(id) ?? []) }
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
