import { messageOf } from '../../../base/errors.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { type Clock, MINUTE_MS } from '../../../base/time.ts'
import type { ServiceHost, ServiceSpec } from '../../../runtime/index.ts'
import { type Manifest, RESTART_DEFAULT } from '../../../service/index.ts'
import { bucketSpec } from '../bucket-spec.ts'
import { startAlone } from '../garage-layout.ts'
import { setUpBucket } from '../set-up-bucket.ts'
import { adminOf, type BucketObject, ObjectClient } from './object-client.ts'
import { ObjectNames } from './object-names.ts'
import { S3Refusal } from './s3-connection.ts'
import { uploadAll } from './transfer-objects.ts'

/** The node may have to load the image first. */
const START_MS_MAX = 10 * MINUTE_MS
/** With more, the fault is hardly that of the objects. */
const REFUSED_MAX = 100
const REASON_CHARACTERS_MAX = 120
/** The errors of a header or key that cannot be put into a request. */
const UNSENDABLE = /^ERR_(?:INVALID_CHAR|INVALID_HTTP_TOKEN|UNESCAPED_CHARACTERS)$/

export interface FilledStore {
  count: number
  /** The objects that the server took only without their metadata. */
  stripped: ObjectNames
  refused: ObjectNames
}

export interface FillStoreNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'deploy' | 'remove' | 'stateOf' | 'setHidden'>
}

/**
 * Creates a store with these objects, through a temporary server that has no connection to the bucket's copies.
 * @param name of that server and its data directory
 */
export async function fillStore(
  needs: FillStoreNeeds,
  { name, original }: { name: string; original: ServiceSpec },
  objects: AsyncIterable<BucketObject>,
  signal: AbortSignal,
): Promise<FilledStore> {
  const { host } = needs
  const spec = bucketSpec(temporarySpec(name, original), name)
  host.setHidden(name, true)
  try {
    await host.deploy(spec, { signal, readyTimeoutMs: START_MS_MAX }).catch((error: unknown) => {
      throw new Error(`A temporary server for ${original.name} did not start: ${messageOf(error)}`, { cause: error })
    })
    const admin = adminOf(host, spec, signal)
    await startAlone(admin)
    await setUpBucket(admin, spec, true)

    using client = new ObjectClient(needs, spec, signal)
    return await storeAll(client, objects)
  } finally {
    await host.remove(name)
    host.setHidden(name, false)
  }
}

async function storeAll(client: ObjectClient, objects: AsyncIterable<BucketObject>): Promise<FilledStore> {
  const store: FilledStore = { count: 0, stripped: new ObjectNames(), refused: new ObjectNames() }
  let sentBytes = 0
  await uploadAll(objects, async (object) => {
    if (!(await storeOne(client, object, store))) return
    store.count++
    sentBytes += object.sizeBytes
  })

  const listed = { count: 0, bytes: 0 }
  for await (const page of client.pages()) {
    listed.count += page.length
    for (const { sizeBytes } of page) listed.bytes += sizeBytes
  }
  if (listed.count === store.count && listed.bytes === sentBytes) return store
  throw new Error(
    `The restored bucket has ${listed.count} objects with ${listed.bytes} bytes, but its backup has ${store.count} with ${sentBytes}`,
  )
}

/** Gives up an object's metadata, and then the object, rather than the restore. @returns whether it was stored */
async function storeOne(client: ObjectClient, object: BucketObject, store: FilledStore): Promise<boolean> {
  // A stream can be sent only once, so an empty object goes ahead to find out what the server takes.
  const isStream = !Array.isArray(object.content)
  const probe = isStream ? { ...object, sizeBytes: 0, parts: undefined, content: [] } : object
  let { headers } = object

  const problem = await refusalOf(client.put(probe))
  if (problem !== undefined) {
    headers = {}
    const reason = await refusalOf(client.put({ ...probe, headers }))
    if (reason !== undefined) {
      store.refused.add(object.key, reason)
      if (store.refused.count > REFUSED_MAX) throw new Error(`Over ${REFUSED_MAX} objects were refused: ${reason}`)

      for await (const _ of object.content) continue
      return false
    }
    store.stripped.add(object.key, problem)
  }

  if (isStream) await client.put({ ...object, headers })
  return true
}

/** @returns why a request was refused, if it was @throws if the fault is the server's, and not the object's */
async function refusalOf(upload: Promise<void>): Promise<string | undefined> {
  try {
    await upload
    return undefined
  } catch (error) {
    const { cause } = error as Error
    const isRefused = cause instanceof S3Refusal ? cause.status < 500 : UNSENDABLE.test(systemCode(cause) ?? '')
    if (!isRefused) throw error
    return cutText(messageOf(cause), REASON_CHARACTERS_MAX)
  }
}

function temporarySpec(name: string, original: ServiceSpec): ServiceSpec {
  const { lease: _lease, ...spec } = original
  const manifest: Manifest = {
    ...spec.manifest,
    name,
    ports: Object.fromEntries(Object.keys(spec.manifest.ports ?? {}).map((port) => [port, 0])),
    // A limit that was lowered after the backup must not prevent its restore.
    managedBucket: { access: 'private' },
    restart: { ...RESTART_DEFAULT, policy: 'never' },
  }

  if (manifest.container) {
    // In its project's network, it would answer to the bucket's name.
    const { network: _network, ...container } = manifest.container
    manifest.container = container
  }
  return { ...spec, name, instances: 1, isIsolated: true, manifest }
}
