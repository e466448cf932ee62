import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { BUCKET_ACCESS, BUCKET_COPIES } from '../../base/services/buckets.ts'
import { DATABASE_FORMS } from '../../base/services/databases.ts'
import { cutText } from '../../base/text/cut-text.ts'

export const BUCKET = z.object({
  access: z.enum(BUCKET_ACCESS),
  form: z.enum(DATABASE_FORMS),
  copies: describe(z.literal(BUCKET_COPIES).optional(), 'Set if it should have several copies'),
  quota_mb: describe(z.int().optional(), 'The most that its objects may take'),
})

const COPY = z.object({
  node_id: z.string(),
  state: describe(
    z.enum(['serving', 'copying', 'starting', 'failing', 'lost', 'offline']),
    'A copy is `lost` if its node is online without its data',
  ),
  is_complete: describe(z.boolean(), 'Whether it has received the objects from before it was added'),
  reason: z.string().optional(),
  version: describe(z.string().optional(), 'The version of Garage that it runs, if that is known'),
})

export const MISSING_KEYS_MAX = 20

export const MISSING_OBJECTS = z.object({
  count: describe(z.int(), 'How many have been found so far'),
  keys: describe(z.array(z.string().max(1_024)).max(MISSING_KEYS_MAX), 'The first of them'),
})

export const BUCKET_STATUS = z.object({
  copies: z.array(COPY),
  objects: describe(z.int().optional(), 'Counted about once a minute'),
  size_bytes: z.int().optional(),
  missing: describe(MISSING_OBJECTS.optional(), 'The objects that are listed, but whose contents no copy has'),
  problem: z
    .object({
      kind: describe(
        z.enum(['down', 'degraded', 'changing', 'full']),
        'While it is `degraded` or `changing`, it may not survive the loss of a machine',
      ),
      text: z.string(),
      remedy: z.string(),
    })
    .optional(),
})

export type ServiceBucket = Internal<typeof BUCKET>
export type BucketStatus = Internal<typeof BUCKET_STATUS>
export type BucketCopyStatus = Internal<typeof COPY>

const MISSING_NAMED_MAX = 5

/** Names a bucket's missing objects, and says what to do about them. */
export function missingObjectsText(
  service: string,
  { count, keys }: { count: number; keys: readonly string[] },
): { text: string; remedy: string } {
  const named = keys.slice(0, MISSING_NAMED_MAX).map((key) => JSON.stringify(cutText(key, 200)))
  const rest = count > named.length ? `, and ${count - named.length} more` : ''
  return {
    text: `No copy has the contents of ${named.join(', ')}${rest}`,
    remedy: `Upload ${count === 1 ? 'it' : 'them'} again, or delete ${count === 1 ? 'it' : 'them'}. For a backup, see: p2p backups ${service}`,
  }
}

/** Whether a service is a bucket whose objects are on several nodes. */
export function hasBucketCopies(status: {
  bucket?: unknown
  data?: { nodeIds: readonly string[] } | undefined
}): boolean {
  return status.bucket !== undefined && (status.data?.nodeIds.length ?? 0) > 1
}

/** Whether most of a bucket's copies would still work without some nodes. */
export function survivesWithout({ copies }: BucketStatus, nodeIds: readonly string[]): boolean {
  const working = copies.filter(isWorking)
  return 2 * working.filter(({ nodeId }) => !nodeIds.includes(nodeId)).length > copies.length
}

/** Whether a bucket would still work without any one of its nodes. */
export function toleratesFailure(copies: readonly Pick<BucketCopyStatus, 'state' | 'isComplete'>[]): boolean {
  return copies.length > 1 && copies.every(isWorking)
}

function isWorking({ state, isComplete }: Pick<BucketCopyStatus, 'state' | 'isComplete'>): boolean {
  return isComplete && (state === 'serving' || state === 'copying')
}

/** Whether a bucket may give up its copies and begin again on a node, because no complete one is available. */
export function mayStartEmpty(status: BucketStatus | undefined, nodeId: string): boolean {
  const { copies = [] } = status ?? {}
  if (copies.length === 0 || copies.some((copy) => copy.nodeId === nodeId && copy.state === 'offline')) return false
  return copies.every(({ state, isComplete }) => !isComplete || state === 'lost' || state === 'offline')
}

/** Says why a bucket cannot have a count. */
export function bucketCountRefusal(deployment: {
  service: string
  bucket?: unknown
  count: number | 'every'
}): string | undefined {
  const { service, bucket, count } = deployment
  if (!bucket || count === 0 || count === 1) return undefined
  return `${service} is a bucket, so each instance would have objects of its own. Use "copies" in p2p.yaml`
}
