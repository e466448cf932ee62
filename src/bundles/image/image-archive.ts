import { utf8 } from '../../base/binary/bytes.ts'
import { TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import { tarHeader } from '../archive/tar-header.ts'
import type { StoredLayer } from '../contract/artifact-uploads.ts'
import { type BundleImage, parseImageConfig } from './bundle-image.ts'

/** Streams an image in the format of `docker save`, which every engine loads. The layers stay compressed. */
export async function* imageArchive(
  { config, layers }: BundleImage,
  tag: string,
  read: (layer: StoredLayer) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  const nameOf = ({ digest }: StoredLayer): string => `${digest}.tar`
  const configName = `${parseImageConfig(config).id.slice('sha256:'.length)}.json`
  const manifest = JSON.stringify([{ Config: configName, RepoTags: [tag], Layers: layers.map(nameOf) }])
  yield* textEntry('manifest.json', manifest)
  yield* textEntry(configName, config)
  // An image can contain the same layer twice.
  for (const layer of new Map(layers.map((each) => [each.digest, each])).values()) {
    yield* entry(nameOf(layer), layer.sizeBytes, read(layer))
  }
  yield new Uint8Array(2 * TAR_BLOCK_BYTES)
}

function textEntry(name: string, text: string): AsyncIterable<Uint8Array> {
  const bytes = utf8(text)
  return entry(name, bytes.byteLength, [bytes])
}

async function* entry(
  name: string,
  sizeBytes: number,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  yield tarHeader(name, sizeBytes, false)
  yield* content
  const paddingBytes = (TAR_BLOCK_BYTES - (sizeBytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES
  if (paddingBytes > 0) yield new Uint8Array(paddingBytes)
}
