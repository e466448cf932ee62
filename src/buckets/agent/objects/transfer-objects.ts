/* Small objects are transferred several at a time, because each waits for a disk or another node. Large ones are streamed in turn. */
import type { Clock } from '../../../base/time.ts'
import type { RemovedObject } from './object-archive.ts'
import {
  awaitedLater,
  type BucketObject,
  DamagedObject,
  type ListedObject,
  type ObjectClient,
} from './object-client.ts'
import type { ObjectNames } from './object-names.ts'

const IN_FLIGHT_MAX = 8
const SMALL_BYTES_MAX = 2 ** 20
/** With more, the fault is hardly that of the objects. */
const DAMAGED_MAX = 32

/** Learns of the objects that cannot be read. */
export interface SkippedObjects {
  encrypted: ObjectNames
  /** Those that are in it already are not tried. */
  damaged: Set<string>
}

type Entry = BucketObject | RemovedObject

/**
 * Reads objects of a bucket that is in use. Each is one whole version. An object's content must be read before the next object.
 * @throws {DamagedObject} from the content of an object that fails after its first megabyte, unless an earlier object was damaged
 */
export async function* downloadAll(
  clock: Clock,
  client: ObjectClient,
  wanted: AsyncIterable<ListedObject | RemovedObject>,
  { encrypted, damaged }: SkippedObjects,
): AsyncGenerator<Entry> {
  const pending: Promise<Entry | undefined>[] = []
  async function open(listed: ListedObject): Promise<Entry | undefined> {
    const { key } = listed
    try {
      // Damage rarely comes alone, and damage that is found before an object is passed on does not make the caller start again.
      if (damaged.size > 0 && listed.sizeBytes > SMALL_BYTES_MAX) await readToEnd(client, listed)

      const object = await client.get(listed)
      if (object === 'encrypted') encrypted.add(key)
      return typeof object === 'string' ? { key, removedMs: clock.wallMs() } : object
    } catch (error) {
      if (!(error instanceof DamagedObject) || damaged.size >= DAMAGED_MAX) throw error
      return void damaged.add(key)
    }
  }
  async function* drainTo(count: number): AsyncGenerator<Entry> {
    for (const opening of pending.splice(0, Math.max(0, pending.length - count))) {
      const entry = await opening
      if (entry) yield entry
    }
  }

  for await (const entry of wanted) {
    if ('removedMs' in entry) pending.push(Promise.resolve(entry))
    else if (!damaged.has(entry.key)) pending.push(awaitedLater(open(entry)))

    const isLarge = 'sizeBytes' in entry && entry.sizeBytes > SMALL_BYTES_MAX
    yield* drainTo(isLarge ? 0 : IN_FLIGHT_MAX - 1)
  }
  yield* drainTo(0)
}

/** @throws {DamagedObject} */
async function readToEnd(client: ObjectClient, listed: ListedObject): Promise<void> {
  const object = await client.get(listed)
  if (typeof object !== 'string') for await (const _ of object.content);
}

/** @param upload must read all of the object's content */
export async function uploadAll<Item extends BucketObject>(
  objects: AsyncIterable<Item>,
  upload: (object: Item) => Promise<void>,
): Promise<void> {
  const pending: Promise<void>[] = []
  for await (const object of objects) {
    if (object.sizeBytes > SMALL_BYTES_MAX) {
      await upload(object)
      continue
    }

    const content: Uint8Array[] = []
    for await (const chunk of object.content) content.push(chunk)
    pending.push(awaitedLater(upload({ ...object, content })))
    if (pending.length >= IN_FLIGHT_MAX) await pending.shift()
  }
  await Promise.all(pending)
}
