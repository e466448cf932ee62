/* Backs up and restores a bucket through its objects. Garage's files would not do: those of any one copy may lack an object. */
import type { WriteChunk } from '../../base/binary/bytes.ts'
import { plural } from '../../base/text/plural.ts'
import { LAYOUT_FILE } from '../../buckets/agent/bucket-spec.ts'
import { withDeletionTimes } from '../../buckets/agent/objects/deletion-times.ts'
import { type FilledStore, fillStore, type FillStoreNeeds } from '../../buckets/agent/objects/fill-store.ts'
import { type RemovedObject, writeObjects } from '../../buckets/agent/objects/object-archive.ts'
import { type BucketObject, ObjectClient, type ObjectClientNeeds } from '../../buckets/agent/objects/object-client.ts'
import { downloadAll, type SkippedObjects } from '../../buckets/agent/objects/transfer-objects.ts'
import { writeInBlocks } from '../../data/directories/chunks.ts'
import { notEnoughSpace } from '../../data/directories/data-directories.ts'
import type { ServiceData } from '../../data/directories/service-data.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { type ObjectArchive, ObjectHistory } from './object-history.ts'
import type { ObjectComparison } from './object-indexes.ts'

/** The live bucket usually shares the disk, so a temporary store may take only this much of the free space. */
const FREE_SHARE_MAX = { restore: 0.9, test: 0.5 }
/** About what an object takes besides its bytes. */
const OVERHEAD_BYTES = 2_048

export interface UploadTimesNeeds {
  /** Returns when the latest multipart upload of an object was completed, if that is known. */
  completedMsOf?: (service: string, key: string) => number | undefined
}

interface ObjectRestoreNeeds extends FillStoreNeeds {
  data: Pick<ServiceData, 'measure' | 'discardFile'>
}

/** The backups that make up a bucket. */
export interface ObjectSources {
  /** The one that counts most comes first. */
  archives: readonly ObjectArchive[]
  /** Set for a restore to a time. */
  until?: string | undefined
}

interface ObjectRestore extends ObjectSources {
  spec: ServiceSpec
  /** Unknown for a backup that was found by a scan. */
  sizeBytes?: number | undefined
  signal: AbortSignal
}

/** Writes the objects that the comparison finds changed. @throws {DamagedObject} see {@link downloadAll} */
export async function backUpObjects(
  needs: ObjectClientNeeds & UploadTimesNeeds,
  { spec, comparison, skipped }: { spec: ServiceSpec; comparison: ObjectComparison; skipped: SkippedObjects },
  write: WriteChunk,
  signal: AbortSignal,
): Promise<void> {
  using client = new ObjectClient(needs, spec, signal)
  const changes = withDeletionTimes(needs, spec, comparison.changesIn(client.pages()), signal)
  const entries = withCompletionTimes(needs, spec.name, downloadAll(needs.clock, client, changes, skipped))
  await writeInBlocks(writeObjects(comparison.parent === undefined ? withoutRemovals(entries) : entries), write)
}

/** Builds the store of a single copy in an empty data directory. @returns what the user should know about its objects */
export async function loadObjects(
  needs: ObjectRestoreNeeds,
  restore: ObjectRestore,
  directory: string,
): Promise<FilledStore & { notes: string[] }> {
  const { spec, sizeBytes = 0, until, signal } = restore
  const history = new ObjectHistory(until === undefined ? undefined : Date.parse(until))
  const { freeBytes } = await needs.data.measure(directory)
  const requireRoom = (bytes: number): void => {
    const neededBytes = Math.ceil(bytes / FREE_SHARE_MAX.restore)
    if (neededBytes > freeBytes) throw notEnoughSpace(spec.name, neededBytes, freeBytes)
  }
  async function* whileItFits(): AsyncGenerator<BucketObject> {
    let storedBytes = 0
    for await (const object of history.objectsIn(restore.archives)) {
      storedBytes += object.sizeBytes + OVERHEAD_BYTES
      requireRoom(storedBytes)
      yield object
    }
  }

  requireRoom(sizeBytes)
  const store = await fillStore(needs, { name: directory, original: spec }, whileItFits(), signal)

  // If its node dies after the swap, the other copies continue. The server must then be able to start, to be refilled.
  await needs.data.discardFile(directory, LAYOUT_FILE)
  return { ...store, notes: notesOn(spec.name, store, history) }
}

/** @returns what was tested @throws if a restore would lose an object */
export async function testObjects(
  needs: ObjectRestoreNeeds,
  restore: ObjectRestore,
  directory: string,
  mayStart: boolean,
): Promise<string> {
  const { freeBytes } = await needs.data.measure(directory)
  if (mayStart && (restore.sizeBytes ?? 0) <= freeBytes * FREE_SHARE_MAX.test) {
    const { count, refused, notes } = await loadObjects(needs, restore, directory)
    const [loss] = refused.notes((objects) => `A restore would lack ${objects}`)
    if (loss !== undefined) throw new Error(loss)
    return [`Restored into a temporary server, which has ${plural(count, 'object')}`, ...notes].join('. ')
  }

  let count = 0
  for await (const { content } of new ObjectHistory().objectsIn(restore.archives)) {
    for await (const _ of content) restore.signal.throwIfAborted()
    count++
  }
  const reason = mayStart ? 'it would take more than half of the free disk space' : 'verify is set to read'
  return `Read ${plural(count, 'object')} completely. No temporary server was started, because ${reason}`
}

/** Dates each multipart upload from its completion, and not from its start as Garage does. */
async function* withCompletionTimes(
  { completedMsOf }: UploadTimesNeeds,
  service: string,
  entries: AsyncIterable<BucketObject | RemovedObject>,
): AsyncGenerator<BucketObject | RemovedObject> {
  for await (const entry of entries) {
    if ('removedMs' in entry || !entry.parts) yield entry
    else yield { ...entry, modifiedMs: Math.max(entry.modifiedMs ?? 0, completedMsOf?.(service, entry.key) ?? 0) }
  }
}

/** A backup without a parent is complete, so it needs no record of what was removed. */
async function* withoutRemovals(entries: AsyncIterable<BucketObject | RemovedObject>): AsyncGenerator<BucketObject> {
  for await (const entry of entries) if (!('removedMs' in entry)) yield entry
}

function notesOn(name: string, { refused, stripped }: FilledStore, history: ObjectHistory): string[] {
  return [
    ...refused.notes((objects) => `Warning: ${name} lacks ${objects} that its server refused, and only the backup has`),
    ...stripped.notes((objects) => `Warning: ${name} has ${objects} without headers and metadata`),
    ...history.undeleted.notes((objects) => `${name} gets back ${objects} deleted soon after that time`),
    ...history.doubtful.notes((objects) => `${name} keeps ${objects} deleted around that time, perhaps before it`),
    ...history.reverted.notes((objects) => `${name} has the last backed-up version of ${objects} overwritten later`),
    ...history.newer.notes(
      (objects) =>
        `${name} leaves out ${objects} written soon after that time, of which no backup has an earlier version`,
    ),
  ]
}
