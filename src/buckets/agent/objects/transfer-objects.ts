/* Small objects are transferred several at a time, because each waits for a disk or another node. Large ones are streamed in turn. */
import type { BucketObject, ObjectClient } from './object-client.ts'

const IN_FLIGHT_MAX = 8
const SMALL_BYTES_MAX = 2 ** 20

/**
 * Reads a bucket that is in use. Each object is one whole version, and those that are deleted meanwhile are left out.
 * An object's content must be read before the next object.
 */
export async function* downloadAll(
  client: ObjectClient,
  onEncrypted: (key: string) => void,
): AsyncGenerator<BucketObject> {
  const pending: { key: string; opening: ReturnType<ObjectClient['get']> }[] = []
  async function* drainTo(count: number): AsyncGenerator<BucketObject> {
    for (const { key, opening } of pending.splice(0, Math.max(0, pending.length - count))) {
      const object = await opening
      if (object === 'encrypted') onEncrypted(key)
      else if (object !== 'deleted') yield object
    }
  }

  for await (const { key, sizeBytes } of client.list()) {
    pending.push({ key, opening: awaitedLater(client.get(key)) })
    yield* drainTo(sizeBytes > SMALL_BYTES_MAX ? 0 : IN_FLIGHT_MAX - 1)
  }
  yield* drainTo(0)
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

/** Keeps an early failure from counting as an unhandled rejection. */
function awaitedLater<T>(work: Promise<T>): Promise<T> {
  work.catch(() => {})
  return work
}
