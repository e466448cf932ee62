import { getJson, parseJsonValue } from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { silentLogger as log } from '../../base/logging/log.ts'
import type { NodeConfig } from '../../config/index.ts'
import { CertificateAuthority } from '../../pki/coordinator/index.ts'
import {
  systemClock as clock,
  systemFiles as files,
  systemRandom as random,
  trustSystemAuthorities,
} from '../../platform/index.ts'
import { type Keyspace, moveOut, withRecoveredEtcd, writeClusterBackup } from '../../storage/etcd/index.ts'
import { createRecovery, Vault, type UnlockKey, type VaultReport } from '../../storage/index.ts'
import { ETCD_MEMBERSHIP_KEY } from '../control/stored-role.ts'
import { ComponentStack } from '../lifecycle.ts'
import { rootKeyEntryOf } from '../trust/identity-options.ts'
import { CERTIFIED_KEY, entryOf } from './roster.ts'
import { connectToEtcd, etcdDirectory, keyspaceOf, type StoredEtcdMembership } from './stored-etcd-membership.ts'

const needs = { clock, files, random, log }

/**
 * Writes a backup of the cluster's state in etcd, from a process other than the node.
 * @param storedMembership the vault's membership record entry
 * @returns undefined if this node has no access to that state
 */
export async function backUpFromEtcd(
  config: NodeConfig,
  storedMembership: Uint8Array,
  { unlock, targetPath }: { unlock: UnlockKey; targetPath: string },
): Promise<VaultReport | undefined> {
  const membership = parseJsonValue(storedMembership) as StoredEtcdMembership
  if (!isCoordinator(membership, config.nodeId)) return undefined
  if (membership.store === 'external-etcd') trustSystemAuthorities()
  const client = connectToEtcd(needs, membership.store, config)
  const options = { vaultPath: config.storagePath, unlock, targetPath, rootKeyEntry: rootKeyEntryOf(config) }
  return writeClusterBackup(needs, keyspaceOf(membership, client) as Keyspace, options).finally(() => client.close())
}

/**
 * Makes a stopped coordinator the only one, with the state in its own etcd member. That member may have been behind, so the state must be
 * confirmed like a restored backup. Nothing changes until the last commit, so an interrupted call can be repeated.
 * @returns the other members, which become workers if they return
 * @throws {StorageError} P2P_STORAGE_LOCKED if the node is running; P2P_CLUSTER_REFUSED
 */
export async function recoverCoordinator(config: NodeConfig, unlock: UnlockKey): Promise<{ removed: NodeId[] }> {
  const stack = new ComponentStack(new AbortController().signal)
  try {
    const vault = await stack.start(new Vault(needs, { path: config.storagePath, unlock, createIfMissing: false }))
    const { store } = vault
    const membership = await getJson<StoredEtcdMembership>(store, ETCD_MEMBERSHIP_KEY)
    if (!membership || !isCoordinator(membership, config.nodeId)) {
      const message = `${config.nodeId} is not one of several coordinators, so it has no state in etcd to recover. Run this command on a surviving coordinator`
      throw new StorageError('P2P_CLUSTER_REFUSED', message)
    }
    if (membership.store === 'external-etcd') {
      const message = `The cluster's state is in an external etcd. Repair that etcd cluster, or restore a backup with "p2p storage restore"`
      throw new StorageError('P2P_CLUSTER_REFUSED', message)
    }
    const directory = etcdDirectory(config)
    const rootKeyEntry = rootKeyEntryOf(config)
    await withRecoveredEtcd(needs, { directory, etcdPath: config.etcd.path }, (client) =>
      moveOut(needs, keyspaceOf(membership, client) as Keyspace, { vault, unlock, rootKeyEntry }),
    )
    await (await stack.start(createRecovery({ ...needs, store }))).begin('survivor')
    // Two of the others could return together and form a quorum. Without valid certificates, no node follows them.
    const ca = await stack.start(new CertificateAuthority({ ...needs, store }, { rootKeyEntry }))
    const isOther = (nodeId: NodeId): boolean => nodeId !== config.nodeId
    const certified = (await getJson<NodeId[]>(store, CERTIFIED_KEY)) ?? []
    for (const nodeId of certified.filter(isOther)) await ca.revokeCoordinator(nodeId)
    await store.transact({ operations: [{ type: 'delete', key: ETCD_MEMBERSHIP_KEY }] })
    await files.removeTree(directory)
    return { removed: membership.roster.map(({ nodeId }) => nodeId).filter(isOther) }
  } finally {
    await stack.stop()
  }
}

/** A node that is still joining may have a worker's certificate, with which it could not run the cluster. */
function isCoordinator({ dataKey, roster }: StoredEtcdMembership, nodeId: NodeId): boolean {
  return dataKey !== undefined && entryOf(roster, nodeId)?.state !== 'joining'
}
