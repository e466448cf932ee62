import { getJson } from '../base/store/control-store.ts'
import { join } from 'node:path'
import type { AuditFeed, AuditReader, AuditTrail } from '../base/logging/audit.ts'
import type { NodeRole } from '../base/cluster/identity.ts'
import { silentLogger } from '../base/logging/log.ts'
import { ChainedAuditTrail } from '../audit/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../platform/index.ts'
import { restrictToOwner } from '../platform/os/index.ts'
import { createRecovery, Vault, plotJoinKey, resolveUnlock, type UnlockKey } from '../storage/index.ts'
import { ETCD_MEMBERSHIP_KEY, ROLE_KEY, type StoredRole } from './control/stored-role.ts'
import type { ComponentStack } from './lifecycle.ts'
import { migrateNodeFormats } from './migrations/local/node-formats.ts'
import type { NodeOptions } from './options.ts'
import { rootKeyEntryOf } from './trust/identity-options.ts'
import { endPackageScope, hideStateFromGit } from './trust/state-files.ts'
import { saveSettings } from './backup/saved-settings.ts'

/** The node's local storage, opened before it joins a cluster. */
export interface NodeStorage {
  vault: Vault
  /** Proves to a coordinator that this node has the same key file; undefined if the vault was unlocked with another secret. */
  joinKey: Uint8Array | undefined
  /** Unlocks the vault and its backups. */
  unlock: UnlockKey
  /** The role in which the node starts. */
  role: NodeRole
  storedRole: StoredRole | undefined
  /** Whether the node starts as one of several coordinators, or as a voter. The cluster's state is then in etcd. */
  hasEtcdMembership: boolean
  /** Vault entry of the root CA's key, while this node is the only coordinator. */
  rootKeyEntry: string
  audit: AuditTrail & AuditReader & AuditFeed
}

/** Phase 1: opens the vault, the log spool and the audit log. */
export async function openStorage(stack: ComponentStack, options: NodeOptions): Promise<NodeStorage> {
  const { config, log, logSpool } = options
  const { vault, joinKey, unlock } = await openVault(stack, options)
  await migrateNodeFormats({ clock, log, store: vault.store, config })
  // Start the log spool only after the vault is open, because the vault's lock guarantees that no other node writes to this directory.
  // The shim then sends exactly the output whose lines the previous process did not store.
  await logSpool.start((position) => options.shim?.send('commit', { position }))
  await options.shim?.load()
  const storedRole = await getJson<StoredRole>(vault.store, ROLE_KEY)
  // A full disk must not stop the node.
  await saveSettings(vault.store, config).catch((error: unknown) => log.warning('Failed to save settings', { error }))
  await endPackageScope(files, config.stateDirectory).catch((error: unknown) =>
    log.warning('Failed to write package.json in the state directory', { error }),
  )
  const role = storedRole?.role ?? config.role
  const hasEtcdMembership = (await vault.store.get(ETCD_MEMBERSHIP_KEY)) !== undefined
  const recovery = createRecovery({ store: vault.store, clock, log: silentLogger })
  // Only coordinators need recovery: a worker's vault holds no state about other nodes.
  if (role === 'coordinator' && !hasEtcdMembership) await stack.start(recovery)
  const audit = await stack.start(
    new ChainedAuditTrail(
      { files, store: vault.store, clock, random, log },
      { directory: join(config.stateDirectory, 'audit'), isRestored: recovery.pendingSinceMs !== undefined },
    ),
  )
  const rootKeyEntry = rootKeyEntryOf(config)
  return { vault, joinKey, unlock, role, storedRole, hasEtcdMembership, rootKeyEntry, audit }
}

/** Unlocks the vault with a secret or the key file. Both the vault and the key file are created on first start. */
async function openVault(stack: ComponentStack, { config, unlock, log, signal, onEvent }: NodeOptions) {
  const restrict = (path: string): Promise<void> =>
    restrictToOwner(path).catch((error: unknown) =>
      log.warning('Failed to restrict access; other users may be able to read this path', { path, error }),
    )
  await files.makeDirectory(config.stateDirectory)
  await restrict(config.stateDirectory)
  const resolved = await resolveUnlock(
    { files, random },
    {
      vaultPath: config.storagePath,
      plotPath: config.plotFile,
      signal,
      onProgress: (step) =>
        step === 'generating' && onEvent({ type: 'progress', text: `creating the key file ${config.plotFile}` }),
      ...(unlock.kind === 'password' && { password: unlock.password }),
      ...(unlock.kind === 'recovery' && { recoveryKey: unlock.recoveryKey }),
    },
  )
  await restrict(config.plotFile)
  await hideStateFromGit(files, config.stateDirectory, config.plotFile)
  const vault = await stack.start(
    new Vault(
      { files, clock, random, log },
      { path: config.storagePath, unlock: resolved.unlock, createIfMissing: true },
    ),
  )
  const recoveryKey = vault.recoveryKey()
  if (recoveryKey !== undefined) {
    const worker = config.role === 'worker' && { isWorker: true as const }
    onEvent({ type: 'vault-created', path: config.storagePath, recoveryKey, ...worker })
  }
  return { vault, unlock: resolved.unlock, joinKey: resolved.plot && plotJoinKey(resolved.plot.password) }
}
