import { assert } from '../../base/assert.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { upstreamTarget } from '../../base/services/uses.ts'
import type { ServiceSpec } from '../../runtime/index.ts'
import { startedThroughLibrary } from '../engines/library.ts'
import { standbyName } from '../engines/replication.ts'

/** The apps on a frozen primary's own machine keep their connections until it is killed. */
const STOP_MS_MAX = 15_000

/** Returns the spec of a copy. It is the same in both roles, so that a promotion needs no restart. */
export function replicaSpec(spec: ServiceSpec, nodeId: NodeId): ServiceSpec {
  const { name, manifest } = spec
  const { managedDatabase } = manifest
  assert(managedDatabase, `${name} has copies, so it is a database`)
  const env = {
    P2P_PRIMARY_HOST: '{uses:p2p-primary.host}',
    P2P_PRIMARY_PORT: '{uses:p2p-primary.port}',
    P2P_STANDBY_NAME: standbyName(nodeId),
  }
  return {
    ...spec,
    uses: { ...spec.uses, 'p2p-primary': upstreamTarget(managedDatabase.port, nodeId) },
    manifest: {
      ...startedThroughLibrary(manifest),
      env: { ...manifest.env, ...env },
      stopTimeoutMs: STOP_MS_MAX,
    },
  }
}
