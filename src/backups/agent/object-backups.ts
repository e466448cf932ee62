/* Backs up and restores a bucket through its objects. Garage's files would not do: those of any one copy may lack an object. */
import type { WriteChunk } from '../../base/binary/bytes.ts'
import { plural } from '../../base/text/plural.ts'
import { LAYOUT_FILE } from '../../buckets/agent/bucket-spec.ts'
import { fillStore, type FillStoreNeeds } from '../../buckets/agent/objects/fill-store.ts'
import { readObjects, writeObjects } from '../../buckets/agent/objects/object-archive.ts'
import { ObjectClient, type ObjectClientNeeds, quoteKey } from '../../buckets/agent/objects/object-client.ts'
import { downloadAll } from '../../buckets/agent/objects/transfer-objects.ts'
import { writeInBlocks } from '../../data/directories/chunks.ts'
import { notEnoughSpace } from '../../data/directories/data-directories.ts'
import type { ServiceData } from '../../data/directories/service-data.ts'
import type { ServiceSpec } from '../../runtime/index.ts'

/** The live bucket usually shares the disk, so a temporary store may take only this much of the free space. */
const FREE_SHARE_MAX = { restore: 0.9, test: 0.5 }

interface ObjectRestoreNeeds extends FillStoreNeeds {
  data: Pick<ServiceData, 'measure' | 'discardFile'>
}

interface ObjectRestore {
  spec: ServiceSpec
  /** Unknown for a backup that was found by a scan. */
  sizeBytes?: number | undefined
  read(): AsyncIterable<Uint8Array>
  signal: AbortSignal
}

/** @returns warnings */
export async function backUpObjects(
  needs: ObjectClientNeeds,
  spec: ServiceSpec,
  write: WriteChunk,
  signal: AbortSignal,
): Promise<string[]> {
  const encrypted = { count: 0, example: '' }
  using client = new ObjectClient(needs, spec, signal)
  const objects = downloadAll(client, (key) => {
    encrypted.count++
    encrypted.example = quoteKey(key)
  })
  await writeInBlocks(writeObjects(objects), write)

  if (encrypted.count === 0) return []
  return [
    `Warning: the backup lacks ${plural(encrypted.count, 'object')}, such as ${encrypted.example}, that only the app's own key can read (SSE-C). Encrypt them in the app instead`,
  ]
}

/** Builds the store of a single copy in an empty data directory. @returns the number of objects */
export async function loadObjects(
  needs: ObjectRestoreNeeds,
  restore: ObjectRestore,
  directory: string,
): Promise<number> {
  const { spec, sizeBytes = 0, signal } = restore
  const { freeBytes } = await needs.data.measure(directory)
  const requireRoom = (bytes: number): void => {
    const neededBytes = Math.ceil(bytes / FREE_SHARE_MAX.restore)
    if (neededBytes > freeBytes) throw notEnoughSpace(spec.name, neededBytes, freeBytes)
  }
  async function* whileItFits(): AsyncGenerator<Uint8Array> {
    let readBytes = 0
    for await (const chunk of restore.read()) {
      readBytes += chunk.length
      requireRoom(readBytes)
      yield chunk
    }
  }

  requireRoom(sizeBytes)
  const count = await fillStore(needs, { name: directory, original: spec }, readObjects(whileItFits()), signal)

  // If its node dies after the swap, the other copies continue. The server must then be able to start, to be refilled.
  await needs.data.discardFile(directory, LAYOUT_FILE)
  return count
}

/** @returns what was tested */
export async function testObjects(
  needs: ObjectRestoreNeeds,
  restore: ObjectRestore,
  directory: string,
  mayStart: boolean,
): Promise<string> {
  const { freeBytes } = await needs.data.measure(directory)
  if (mayStart && (restore.sizeBytes ?? 0) <= freeBytes * FREE_SHARE_MAX.test)
    return `Restored into a temporary server, which has ${plural(await loadObjects(needs, restore, directory), 'object')}`

  let count = 0
  for await (const { content } of readObjects(restore.read())) {
    for await (const _ of content) restore.signal.throwIfAborted()
    count++
  }
  const reason = mayStart ? 'it would take more than half of the free disk space' : 'verify is set to read'
  return `Read ${plural(count, 'object')} completely. No temporary server was started, because ${reason}`
}
