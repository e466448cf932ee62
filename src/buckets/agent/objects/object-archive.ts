/* A backup of a bucket is a tar archive with two entries for each object. docs/reference/service-backups.md describes it. */
import { hash } from 'node:crypto'
import { z } from 'zod'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import { ByteStreamReader, TAR_BLOCK_BYTES } from '../../../bundles/index.ts'
import { bytePathOf } from '../../../data/directories/data-entries.ts'
import { archiveError, headers as tarEntries } from '../../../data/directories/read-archive.ts'
import { encodeHeaders, invalidArchive, paddingOf, TAR_TYPES } from '../../../data/directories/tar-format.ts'
import { type BucketObject, STORED_HEADER } from './object-client.ts'
import { type Content, HEADER_BYTES_MAX } from './s3-connection.ts'

const NAME_BYTES_MAX = 255
const PATH_BYTES_MAX = 1_024
const METADATA_BYTES_MAX = 4 * HEADER_BYTES_MAX

const METADATA = z.object({
  key: z.string().min(1),
  headers: z.record(z.string().regex(STORED_HEADER), z.string()),
  parts: z.array(z.int().nonnegative()).optional(),
})

/** The archive has no times, so that restic stores unchanged objects only once. @param objects in the order of their keys */
export async function* writeObjects(objects: AsyncIterable<BucketObject>): AsyncGenerator<Uint8Array> {
  let prefixes: string[] = []
  for await (const { key, headers, parts, sizeBytes, content } of objects) {
    // A bucket can hold both `a` and `a/b`, but a folder cannot.
    prefixes = [...prefixes.filter((earlier) => key.startsWith(earlier)), key]
    const isBelowFile = prefixes.some((earlier) => key[earlier.length] === '/')
    const digest = hash('sha256', key)
    const path = isFilePath(key) && !isBelowFile ? `objects/${bytePathOf(key)}` : `other/${digest}`

    const metadata = Buffer.from(`${JSON.stringify({ key, headers, parts })}\n`)
    yield* entryOf(`metadata/${digest}.json`, metadata.length, [metadata])
    yield* entryOf(path, sizeBytes, content)
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
}

/** An object's content must be read before the next object. @throws {DeployError} P2P_DEPLOY_INVALID */
export async function* readObjects(archive: AsyncIterable<Uint8Array>): AsyncGenerator<BucketObject> {
  const reader = new ByteStreamReader(archive)
  let metadata: z.infer<typeof METADATA> | undefined
  try {
    for await (const { sizeBytes } of tarEntries(reader)) {
      if (metadata) {
        yield { ...metadata, sizeBytes, content: contentOf(reader, sizeBytes) }
        metadata = undefined
      } else {
        metadata = await readMetadata(reader, sizeBytes)
      }
      await reader.take(paddingOf(sizeBytes), undefined)
    }
    if (metadata) throw invalidArchive('its last object has no content')
  } catch (error) {
    throw archiveError(error)
  } finally {
    await reader.close()
  }
}

async function readMetadata(reader: ByteStreamReader, sizeBytes: number): Promise<z.infer<typeof METADATA>> {
  if (sizeBytes > METADATA_BYTES_MAX) throw invalidArchive("an object's metadata is too large")

  const json = Buffer.from(await reader.take(sizeBytes, undefined)).toString()
  const { data } = METADATA.safeParse(tryParseJson(json))
  if (!data) throw invalidArchive("an object's metadata is corrupt")
  return data
}

async function* contentOf(reader: ByteStreamReader, sizeBytes: number): AsyncGenerator<Uint8Array> {
  try {
    yield* reader.stream(sizeBytes, undefined)
  } catch (error) {
    throw archiveError(error)
  }
}

async function* entryOf(path: string, sizeBytes: number, content: Content): AsyncGenerator<Uint8Array> {
  yield encodeHeaders({ type: TAR_TYPES.file, path, target: '', mode: 0o644, sizeBytes, modifiedMs: 0 })
  yield* content
  yield Buffer.alloc(paddingOf(sizeBytes))
}

function isFilePath(key: string): boolean {
  const isName = (name: string): boolean =>
    !/^\.{0,2}$|[\\\p{Cc}]/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX
  return Buffer.byteLength(key) <= PATH_BYTES_MAX && key.split('/').every(isName)
}
