import { PINS } from '../../base/pins.ts'
import type { DatabaseForm } from '../../base/services/databases.ts'
import type { Manifest } from '../../service/index.ts'
import { CONTAINER_PORTS, CONTAINER_STORE, STORE_FOLDER } from '../contract/garage.ts'

/**
 * Expands the key `bucket`. Each node adds the server's configuration, which depends on its copy. Any change of the result restarts every
 * bucket at its next deploy.
 */
export function bucketManifest(managedBucket: NonNullable<Manifest['managedBucket']>, form: DatabaseForm): Manifest {
  const common: Manifest = {
    managedBucket,
    ports: Object.fromEntries(Object.keys(CONTAINER_PORTS).map((name) => [name, 0])),
    web: { port: 's3' },
    // Garage's own check needs the other servers, which can connect only to an instance that has passed this one.
    health: { kind: 'tcp', port: 'admin', intervalMs: 5_000, timeoutMs: 2_000, failures: 3, successes: 1 },
    update: { order: 'stop-first' },
    stopTimeoutMs: 5_000,
  }
  if (form === 'program')
    return { ...common, user: 'nobody', exec: { command: 'garage', args: ['server'], env: { HOME: '{data}' } } }

  const volumes = { [CONTAINER_STORE]: STORE_FOLDER }
  return { ...common, container: { image: PINS.garage.image, ports: CONTAINER_PORTS, volumes } }
}
