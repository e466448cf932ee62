import { z } from 'zod'
import { BUCKET_NAME } from '../../../base/services/buckets.ts'
import type { ServiceSpec } from '../../../runtime/index.ts'
import type { RemovedObject } from './object-archive.ts'
import { adminOf, type ListedObject, type ObjectClientNeeds } from './object-client.ts'

/** Each lookup costs the server a password hash. */
const LOOKUPS_MAX = 200

const INSPECTION = z.object({
  versions: z.array(z.object({ timestamp: z.iso.datetime({ offset: true }), deleteMarker: z.boolean() })),
})

/** Gives removals the time of their deletion, which Garage remembers for a day. The others keep the time at which they were noticed. */
export async function* withDeletionTimes(
  { host }: ObjectClientNeeds,
  spec: ServiceSpec,
  changes: AsyncIterable<ListedObject | RemovedObject>,
  signal: AbortSignal,
): AsyncGenerator<ListedObject | RemovedObject> {
  let lookups = 0
  let bucketId: string | undefined

  async function deletionOf(key: string): Promise<RemovedObject | undefined> {
    const admin = adminOf(host, spec, signal)
    bucketId ??= (await admin.bucket(BUCKET_NAME))?.id

    const endpoint = `InspectObject?bucketId=${bucketId}&key=${encodeURIComponent(key)}`
    const inspection = INSPECTION.optional().parse(await admin.call(endpoint, { tolerated: 404 }))
    const marker = inspection?.versions.find(({ deleteMarker }) => deleteMarker)
    return marker && { key, removedMs: Date.parse(marker.timestamp), isExact: true }
  }

  for await (const change of changes) {
    if (!('removedMs' in change) || ++lookups > LOOKUPS_MAX) {
      yield change
      continue
    }

    // A server that fails once would hold up every further lookup too.
    const exact = await deletionOf(change.key).catch(() => void (lookups = LOOKUPS_MAX))
    yield exact ?? change
  }
}
