/* A backup of a bucket is a tar archive with two entries for each object. docs/reference/service-backups.md describes it. */
import { hash } from 'node:crypto'
import { z } from 'zod'
import { paddingOf, TAR_BLOCK_BYTES } from '../../../base/binary/tar-block.ts'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import { isoTime } from '../../../base/time.ts'
import { ByteStreamReader } from '../../../bundles/index.ts'
import { bytePathOf } from '../../../data/directories/data-entries.ts'
import { archiveError, headers as tarEntries } from '../../../data/directories/read-archive.ts'
import { fileHeader, invalidArchive } from '../../../data/directories/tar-format.ts'
import type { S3Content } from '../../../s3/index.ts'
import { type BucketObject, STORED_HEADER } from './object-client.ts'
import { HEADER_BYTES_MAX } from './s3-connection.ts'

const NAME_BYTES_MAX = 255
const PATH_BYTES_MAX = 1_024
const METADATA_BYTES_MAX = 4 * HEADER_BYTES_MAX

const METADATA = z.object({
  key: z.string().min(1),
  headers: z.record(z.string().regex(STORED_HEADER), z.string()),
  parts: z.array(z.int().nonnegative()).optional(),
  modified: z.iso.datetime().optional(),
})
const REMOVAL = z.object({ key: z.string().min(1), removed: z.iso.datetime(), exact: z.boolean().optional() })
const DESCRIPTION = z.union([METADATA, REMOVAL])

/** An object that an earlier backup has, and that was gone at this time. Only an interim backup records those. */
export interface RemovedObject {
  key: string
  removedMs: number
  /** Set if it was deleted at that very time. */
  isExact?: boolean | undefined
}

/** An unchanged object gets the same bytes each time, so that restic stores it only once. @param objects in the order of their keys */
export async function* writeObjects(objects: AsyncIterable<BucketObject | RemovedObject>): AsyncGenerator<Uint8Array> {
  let prefixes: string[] = []
  for await (const object of objects) {
    const { key } = object
    const digest = hash('sha256', key)
    if ('removedMs' in object) {
      yield* jsonEntry(`removed/${digest}.json`, { key, removed: isoTime(object.removedMs), exact: object.isExact })
      continue
    }

    // A bucket can hold both `a` and `a/b`, but a folder cannot.
    prefixes = [...prefixes.filter((earlier) => key.startsWith(earlier)), key]
    const isBelowFile = prefixes.some((earlier) => key[earlier.length] === '/')
    const path = isFilePath(key) && !isBelowFile ? `objects/${bytePathOf(key)}` : `other/${digest}`

    const { headers, parts, modifiedMs, sizeBytes, content } = object
    const modified = modifiedMs === undefined ? undefined : isoTime(modifiedMs)
    yield* jsonEntry(`metadata/${digest}.json`, { key, headers, parts, modified })
    yield* entryOf(path, sizeBytes, content)
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
}

/** An object's content must be read before the next object. @throws {DeployError} P2P_DEPLOY_INVALID */
export async function* readArchive(archive: AsyncIterable<Uint8Array>): AsyncGenerator<BucketObject | RemovedObject> {
  const reader = new ByteStreamReader(archive)
  let metadata: z.infer<typeof METADATA> | undefined
  try {
    for await (const { sizeBytes } of tarEntries(reader)) {
      if (metadata) {
        const { modified, ...fields } = metadata
        const modifiedMs = modified === undefined ? undefined : Date.parse(modified)
        yield { ...fields, modifiedMs, sizeBytes, content: contentOf(reader, sizeBytes) }
        metadata = undefined
      } else {
        const description = await readDescription(reader, sizeBytes)
        if ('removed' in description)
          yield { key: description.key, removedMs: Date.parse(description.removed), isExact: description.exact }
        else metadata = description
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

async function readDescription(reader: ByteStreamReader, sizeBytes: number): Promise<z.infer<typeof DESCRIPTION>> {
  if (sizeBytes > METADATA_BYTES_MAX) throw invalidArchive("an object's metadata is too large")

  const json = Buffer.from(await reader.take(sizeBytes, undefined)).toString()
  const { data } = DESCRIPTION.safeParse(tryParseJson(json))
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

function jsonEntry(path: string, value: object): AsyncGenerator<Uint8Array> {
  const json = Buffer.from(`${JSON.stringify(value)}\n`)
  return entryOf(path, json.length, [json])
}

async function* entryOf(path: string, sizeBytes: number, content: S3Content): AsyncGenerator<Uint8Array> {
  yield fileHeader(path, sizeBytes, 0, 0o644)
  yield* content
  yield Buffer.alloc(paddingOf(sizeBytes))
}

function isFilePath(key: string): boolean {
  const isName = (name: string): boolean =>
    !/^\.{0,2}$|[\\\p{Cc}]/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX
  return Buffer.byteLength(key) <= PATH_BYTES_MAX && key.split('/').every(isName)
}
