import { join } from 'node:path'
import { fromBase64Url } from '../../base/binary/bytes.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeConfig } from '../../config/index.ts'
import { createEtcdClient, type EtcdClient, type EtcdNeeds, type Keyspace } from '../../storage/etcd/index.ts'
import type { Roster, SharedStoreKind } from './roster.ts'

/** What a coordinator or voter keeps in its own vault. While this entry exists, the cluster's state is in etcd and not in the vault. */
export interface StoredEtcdMembership {
  cluster: string
  store: SharedStoreKind
  /** Seals the values in etcd; base64url. Absent on a voter. */
  dataKey?: string
  /** The roster as this node last saw it, for use without a quorum. */
  roster: Roster
}

export function etcdDirectory({ stateDirectory }: NodeConfig): string {
  return join(stateDirectory, 'etcd')
}

/** @throws {StorageError} P2P_CLUSTER_REFUSED if the cluster uses an external etcd and the configuration names none */
export function connectToEtcd(needs: EtcdNeeds, store: SharedStoreKind, config: NodeConfig): EtcdClient {
  if (store === 'etcd') return createEtcdClient(needs, { directory: etcdDirectory(config) })
  const { endpoints, caFile, certFile, keyFile } = config.etcd
  if (endpoints.length > 0) return createEtcdClient(needs, { endpoints, caFile, certFile, keyFile })
  const message =
    "The cluster's state is in an external etcd, but etcd_endpoints is not set. Set it and restart the node"
  throw new StorageError('P2P_CLUSTER_REFUSED', message)
}

/** @returns undefined on a voter */
export function keyspaceOf({ cluster, dataKey }: StoredEtcdMembership, client: EtcdClient): Keyspace | undefined {
  return dataKey === undefined ? undefined : { client, cluster, dataKey: fromBase64Url(dataKey) }
}
