import { readdir, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { json, text } from 'node:stream/consumers'
import { z } from 'zod'
import type { BuiltImage } from '../../bundles/contract/build.ts'
import { parseImageConfig } from '../../bundles/index.ts'

const CONFIG_BYTES_MAX = 1_024 * 1_024
const DESCRIPTOR = z.object({ digest: z.string().regex(/^sha256:[0-9a-f]{64}$/), size: z.int() })
const INDEX = z.object({ manifests: z.array(DESCRIPTOR).optional() })
const MANIFEST = z.object({ config: DESCRIPTOR, layers: z.array(DESCRIPTOR).nullish() })

/**
 * Makes a directory hold an image's own layers, each named after its digest. Those of the previous build are not copied again.
 * @param known the diff IDs of the base images' layers
 */
export async function copyLayers(
  read: (digest: string) => AsyncIterable<Uint8Array>,
  id: string,
  known: ReadonlySet<string>,
  directory: string,
): Promise<BuiltImage> {
  const document = await json(read(id))
  // An index lists the image before its attestations.
  const [listed] = INDEX.parse(document).manifests ?? []
  const manifest = MANIFEST.parse(listed ? await json(read(listed.digest)) : document)
  if (manifest.config.size > CONFIG_BYTES_MAX)
    throw new Error("the image's settings exceed 1 MiB. Move some into files")
  const config = await text(read(manifest.config.digest))
  const { diffIds } = parseImageConfig(config)
  const layers = (manifest.layers ?? [])
    .map(({ digest, size }, index) => ({ diffId: diffIds[index] ?? '', digest: digest.slice(7), sizeBytes: size }))
    .filter(({ diffId }, index) => !known.has(diffId) && diffIds.indexOf(diffId) === index)
  const present = await readdir(directory)
  for (const name of present)
    if (!layers.some(({ digest }) => digest === name)) await rm(join(directory, name), { recursive: true })
  for (const { digest, sizeBytes } of layers.filter((layer) => !present.includes(layer.digest))) {
    const partial = join(directory, 'partial')
    await writeFile(partial, read(`sha256:${digest}`), { flush: true })
    if ((await stat(partial)).size !== sizeBytes)
      throw new Error('the builder exported an incomplete layer. Deploy with --force')
    await rename(partial, join(directory, digest))
  }
  return { config, layers }
}
