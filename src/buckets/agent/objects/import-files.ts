import { isUtf8 } from 'node:buffer'
import { hash } from 'node:crypto'
import { posix } from 'node:path'
import { z } from 'zod'
import { cutText } from '../../../base/text/cut-text.ts'
import { bytesOf, quote } from '../../../data/directories/data-entries.ts'
import type { TreeItem } from '../../../data/directories/data-tree.ts'
import { type ImportProgress, KEY_BYTES_MAX, SKIPPED_NAMED_MAX } from '../../contract/volume-import.ts'
import type { BucketObject, ObjectClient } from './object-client.ts'
import { uploadAll } from './transfer-objects.ts'

/** Marks an imported object with a digest of its key, and its file's time. A copy under another key is the app's own work. */
const IMPORT_MARK = 'x-amz-meta-p2p-import'
const SHOWN_PATH_CHARACTERS_MAX = 200

const PATH = z.string().max(8_192)
const FILE = z.object({ path: PATH, size_bytes: z.int().nonnegative(), modified_ms: z.number() })
const ENTRY = z.union([FILE, z.object({ path: PATH, skipped: z.string().max(64) })])

/** What the volume's node sends. A file's bytes follow its entry, and a path has one character per byte. */
export type VolumeItem = z.infer<typeof ENTRY> | Uint8Array

interface ImportedFile extends BucketObject {
  path: string
  modifiedMs: number
}

export async function* volumeItems(tree: AsyncIterable<TreeItem>): AsyncGenerator<VolumeItem> {
  for await (const { entry, content = [] } of tree) {
    const { path } = entry
    if (entry.kind === 'link') yield { path, skipped: 'it is a symbolic link' }
    if (entry.kind === 'skipped') yield { path, skipped: `it is a ${entry.what}` }
    if (entry.kind === 'file') yield { path, size_bytes: entry.sizeBytes, modified_ms: entry.modifiedMs }
    yield* content
  }
}

/** Stores files as objects. It replaces only what an earlier import has stored from an older file. @param progress is updated */
export async function importFiles(
  client: ObjectClient,
  items: AsyncIterable<VolumeItem>,
  prefix: string,
  progress: ImportProgress,
): Promise<void> {
  // Its table is large, and few nodes ever need it.
  const { contentType } = await import('mime-types')

  await uploadAll(filesIn(items, prefix, progress), async (file) => {
    const { key, modifiedMs } = file
    const digest = hash('sha256', key).slice(0, 16)
    const existing = await client.head(key)
    const [importedKey, importedMs] = String(existing?.[IMPORT_MARK]).split(' ')
    const isImported = importedKey === digest

    if (!existing || (isImported && Number(importedMs) < modifiedMs)) {
      const type = contentType(posix.extname(key)) || 'application/octet-stream'
      await client.put({ ...file, headers: { 'content-type': type, [IMPORT_MARK]: `${digest} ${modifiedMs}` } })
      progress.imported++
      progress.bytes += file.sizeBytes
      return
    }

    for await (const _ of file.content) continue
    const isSame = Number(importedMs) === modifiedMs && Number(existing['content-length']) === file.sizeBytes
    if (isImported && isSame) progress.unchanged++
    else noteSkipped(progress, file.path, 'the bucket has another object with its key')
  })
}

async function* filesIn(
  items: AsyncIterable<VolumeItem>,
  prefix: string,
  progress: ImportProgress,
): AsyncGenerator<ImportedFile> {
  const iterator = items[Symbol.asyncIterator]()
  for await (const item of { [Symbol.asyncIterator]: () => iterator }) {
    // These are the bytes of a file that was skipped.
    if (item instanceof Uint8Array) continue

    const entry = ENTRY.parse(item)
    const { path } = entry
    const key = prefix + bytesOf(path).toString()
    if ('skipped' in entry) noteSkipped(progress, path, entry.skipped)
    else if (!isUtf8(bytesOf(path))) noteSkipped(progress, path, 'its name is not UTF-8')
    else if (Buffer.byteLength(key) > KEY_BYTES_MAX)
      noteSkipped(progress, path, `its key exceeds ${KEY_BYTES_MAX} bytes`)
    else {
      const { size_bytes: sizeBytes, modified_ms: modifiedMs } = entry
      yield { key, path, headers: {}, sizeBytes, modifiedMs, content: contentOf(iterator, sizeBytes) }
    }
  }
}

async function* contentOf(items: AsyncIterator<VolumeItem>, sizeBytes: number): AsyncGenerator<Uint8Array> {
  for (let leftBytes = sizeBytes; leftBytes > 0; ) {
    const { value } = await items.next()
    if (!(value instanceof Uint8Array) || value.length > leftBytes)
      throw new Error("The volume's node sent a file with the wrong size")

    leftBytes -= value.length
    yield value
  }
}

function noteSkipped(progress: ImportProgress, path: string, reason: string): void {
  progress.skipped++
  if (progress.notes.length < SKIPPED_NAMED_MAX)
    progress.notes.push(`Skipped ${cutText(quote(path), SHOWN_PATH_CHARACTERS_MAX)}: ${reason}`)
}
