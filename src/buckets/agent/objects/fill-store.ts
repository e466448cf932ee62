import { messageOf } from '../../../base/errors.ts'
import { type Clock, MINUTE_MS } from '../../../base/time.ts'
import type { ServiceHost, ServiceSpec } from '../../../runtime/index.ts'
import { type Manifest, RESTART_DEFAULT } from '../../../service/index.ts'
import { adminTokenOf, bucketSpec } from '../bucket-spec.ts'
import { GarageAdmin } from '../garage-admin.ts'
import { startAlone } from '../garage-layout.ts'
import { setUpBucket } from '../set-up-bucket.ts'
import { type BucketObject, ObjectClient, serverPort } from './object-client.ts'
import { uploadAll } from './transfer-objects.ts'

/** The node may have to load the image first. */
const START_MS_MAX = 10 * MINUTE_MS

export interface FillStoreNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'deploy' | 'remove' | 'stateOf' | 'setHidden'>
}

/**
 * Creates a store with these objects, through a temporary server that has no connection to the bucket's copies.
 * @param name of that server and its data directory
 * @returns the number of objects
 */
export async function fillStore(
  needs: FillStoreNeeds,
  { name, original }: { name: string; original: ServiceSpec },
  objects: AsyncIterable<BucketObject>,
  signal: AbortSignal,
): Promise<number> {
  const { host } = needs
  const spec = bucketSpec(temporarySpec(name, original), name)
  host.setHidden(name, true)
  try {
    await host.deploy(spec, { signal, readyTimeoutMs: START_MS_MAX }).catch((error: unknown) => {
      throw new Error(`A temporary server for ${original.name} did not start: ${messageOf(error)}`, { cause: error })
    })
    const admin = new GarageAdmin(serverPort(host, name, 'admin'), adminTokenOf(spec), signal)
    await startAlone(admin)
    await setUpBucket(admin, spec, true)

    using client = new ObjectClient(needs, spec, signal)
    return await storeAll(client, objects)
  } finally {
    await host.remove(name)
    host.setHidden(name, false)
  }
}

async function storeAll(client: ObjectClient, objects: AsyncIterable<BucketObject>): Promise<number> {
  const sent = { count: 0, bytes: 0 }
  await uploadAll(objects, (object) => {
    sent.count++
    sent.bytes += object.sizeBytes
    return client.put(object)
  })

  const listed = { count: 0, bytes: 0 }
  for await (const { sizeBytes } of client.list()) {
    listed.count++
    listed.bytes += sizeBytes
  }
  if (listed.count === sent.count && listed.bytes === sent.bytes) return sent.count
  throw new Error(
    `The restored bucket has ${listed.count} objects with ${listed.bytes} bytes, but its backup has ${sent.count} with ${sent.bytes}`,
  )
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
