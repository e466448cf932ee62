import { createReadStream } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { BundleManifest } from '../../bundles/archive/bundle-manifest.ts'
import type { ArtifactUploads } from '../../bundles/contract/artifact-uploads.ts'
import { type ArtifactStore, type PackedFile, packFiles, readBundle } from '../../bundles/index.ts'
import type { Manifest } from '../../service/index.ts'
import type { PulledImage } from '../contract/updates.ts'

export interface ReplaceNeeds {
  bundles: Pick<ArtifactStore, 'get' | 'read'>
  uploads: Pick<ArtifactUploads, 'begin' | 'append' | 'commit'>
  /** For temporary files. */
  directory: string
}

type Metadata = Omit<BundleManifest, 'format' | 'files'>

/**
 * Stores a duplicate of a bundle with other images or base images. It has the bytes that a deploy of the same files would
 * upload, so the next deploy finds nothing to change.
 * @returns the duplicate's digest
 */
export function replaceImages(
  needs: ReplaceNeeds,
  bundle: string,
  images: readonly PulledImage[],
  signal: AbortSignal,
): Promise<string> {
  return repackBundle(needs, bundle, (metadata) => withImages(metadata, images), signal)
}

/** Stores a duplicate of a bundle with the same files. @returns the duplicate's digest */
export function repackBundle(
  needs: ReplaceNeeds,
  bundle: string,
  change: (metadata: Metadata) => Metadata,
  signal: AbortSignal,
): Promise<string> {
  return storeBundle(needs, signal, async (directory) => {
    const { metadata, files } = await unpack(needs, bundle, directory, signal)
    return { metadata: change(metadata), files }
  })
}

/** Stores the bundle of a program that is installed on the nodes, and so has no files. @returns its digest */
export function packManifest(needs: ReplaceNeeds, manifest: Manifest, signal: AbortSignal): Promise<string> {
  const metadata = { service: manifest.name ?? '', version: manifest.version ?? '', kind: 'exec', manifest } as const
  return storeBundle(needs, signal, async () => ({ metadata, files: [] }))
}

/** @param contentOf gets an empty directory for the files */
async function storeBundle(
  needs: ReplaceNeeds,
  signal: AbortSignal,
  contentOf: (directory: string) => Promise<{ metadata: Metadata; files: PackedFile[] }>,
): Promise<string> {
  const { uploads } = needs
  await mkdir(needs.directory, { recursive: true, mode: 0o700 })
  const directory = await mkdtemp(join(needs.directory, 'bundle-'))

  try {
    const { metadata, files } = await contentOf(directory)
    const output = join(directory, 'output')
    const segmenting = metadata.isSource && {}
    const { digest, sizeBytes } = await packFiles(files, metadata, output, signal, segmenting)

    const { artifact, offset } = await uploads.begin({ digest, sizeBytes })
    if (artifact) return digest

    await uploads.append(digest, offset, readFrom(output, offset))
    await uploads.commit(digest)
    return digest
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

async function unpack(
  { bundles }: ReplaceNeeds,
  digest: string,
  directory: string,
  signal: AbortSignal,
): Promise<{ metadata: Metadata; files: PackedFile[] }> {
  const files: PackedFile[] = []
  let head = ''
  await readBundle(bundles.read(digest, 0, signal), {
    digest,
    sizeBytes: bundles.get(digest)?.sizeBytes ?? 0,
    signal,
    async onManifest(_manifest, bytes) {
      head = new TextDecoder().decode(bytes)
    },
    async onFile({ path, sizeBytes, isExecutable }, content) {
      const duplicate = join(directory, String(files.length))
      await writeFile(duplicate, content)
      files.push({ path, sizeBytes, isExecutable, content: () => readFrom(duplicate, 0) })
    },
  })

  // The validated manifest has its keys in another order. The list of files comes last, and may be long.
  const metadata = JSON.parse(`${head.slice(0, head.lastIndexOf(',"files":['))}}`) as Metadata
  return { metadata, files }
}

/** Opens the file only when it is read, so that a caller who fails before that leaves nothing open. */
async function* readFrom(path: string, start: number): AsyncGenerator<Uint8Array> {
  yield* createReadStream(path, { start })
}

function withImages(metadata: Metadata, images: readonly PulledImage[]): Metadata {
  const { image, bases, manifest } = metadata
  const replaced = <Image>(current: Image, name: string | undefined): Image => {
    const pulled = images.find((each) => each.name === name)
    return pulled ? { ...current, config: pulled.config, layers: pulled.layers } : current
  }

  if (bases) return { ...metadata, bases: bases.map((base) => replaced(base, base.name)) }
  return { ...metadata, image: replaced(image, manifest.container?.image) }
}
