import { accessKeyIdOf } from '../../base/secrets/access-key-id.ts'
import { BUCKET_NAME, BUCKET_SECRETS } from '../../base/services/buckets.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import type { GarageAdmin, GarageBucket } from './garage-admin.ts'

/** Garage's name for the present and earlier keys of the apps. */
const APP_KEY_NAME = 'app'
/** Without `owner`, an app can neither publish nor delete its bucket. */
const APP_PERMISSIONS = { read: true, write: true }

/**
 * Gives the bucket the key and the settings of its deployment.
 * @param mayCreate false for a server with copies, where a missing bucket must not be taken for a new one
 */
export async function setUpBucket(admin: GarageAdmin, spec: ServiceSpec, mayCreate: boolean): Promise<void> {
  let bucket = await admin.bucket(BUCKET_NAME)
  if (!bucket && mayCreate) {
    await admin.call('CreateBucket', { body: { globalAlias: BUCKET_NAME } })
    bucket = await admin.bucket(BUCKET_NAME)
  }
  if (!bucket) throw new Error(`its store has no bucket ${BUCKET_NAME}`)

  await allowOnlyKey(admin, bucket, spec.secrets[BUCKET_SECRETS.key] ?? '')
  await applySettings(admin, bucket, spec)
}

/** Earlier keys only lose their permissions. A rollback may need one again, and Garage never takes a deleted key back. */
async function allowOnlyKey(admin: GarageAdmin, bucket: GarageBucket, secretAccessKey: string): Promise<void> {
  const accessKeyId = accessKeyIdOf(secretAccessKey)
  const grant = { bucketId: bucket.id, accessKeyId, permissions: APP_PERMISSIONS }
  if (!bucket.keys.some((key) => key.accessKeyId === accessKeyId)) {
    await admin.call('ImportKey', { body: { name: APP_KEY_NAME, accessKeyId, secretAccessKey }, tolerated: 409 })
    await admin.call('AllowBucketKey', { body: grant })
  }

  const earlier = bucket.keys.filter((key) => key.name === APP_KEY_NAME && key.accessKeyId !== accessKeyId)
  for (const key of earlier) await admin.call('DenyBucketKey', { body: { ...grant, accessKeyId: key.accessKeyId } })
}

async function applySettings(admin: GarageAdmin, bucket: GarageBucket, { manifest }: ServiceSpec): Promise<void> {
  const { access, quotaMb } = manifest.managedBucket ?? {}
  const isPublic = access === 'public'
  const maxSize = quotaMb === undefined ? null : quotaMb * 2 ** 20
  if (bucket.websiteAccess === isPublic && (bucket.quotas.maxSize ?? null) === maxSize) return

  const websiteAccess = isPublic ? { enabled: true, indexDocument: 'index.html' } : { enabled: false }
  await admin.call(`UpdateBucket?id=${bucket.id}`, { body: { websiteAccess, quotas: { maxSize, maxObjects: null } } })
}
