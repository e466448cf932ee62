import { fromBase64Url, toBase64Url, toHex } from '../../base/binary/bytes.ts'
import {
  COORDINATORS_PREFIX,
  ETCD_MEMBERSHIP_PREFIX,
  isClusterKey,
  ROOT_KEY_ENTRY,
} from '../../base/store/cluster-keys.ts'
import {
  type ControlStore,
  type Entry,
  jsonValue,
  type StoreWrite,
  parseJsonValue,
} from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import { makeSlot, type UnlockKey } from '../key-derivation.ts'
import type { Vault, VaultKeys } from '../vault.ts'
import { loadVault, writeBackup } from '../vault-file.ts'
import { type VaultReport, verifyVault } from '../vault-tools.ts'
import type { KeySlot } from '../vault/header.ts'
import { VaultState } from '../vault/state.ts'
import { etcdUnavailable, refusalError } from './errors.ts'
import { EtcdStore, type Fence } from './etcd-store.ts'
import { dataKeyId, keysOf } from './key-names.ts'
import { type Keyspace, readClusterEntries } from './keyspace.ts'
import type { EtcdNeeds } from './needs.ts'
import { createdAt, encode, prefixRange, putRequest, revisionOf, type TxnResponse } from './wire.ts'

/** The master key and recovery slot of the vault that the state came from. With them, the cluster's first recovery key opens every backup. */
const ORIGIN_KEY = `${COORDINATORS_PREFIX}first-vault`

interface StoredOrigin {
  masterKey: string
  storageId: string
  recoverySlots: { salt: string; hint: string; wrappedKey: string }[]
}

interface RootKeyName {
  /** The name of the root CA's key in this node's vault, if `ssl_ca_key_file` changes it. */
  rootKeyEntry?: string | undefined
}

type Pair = Pick<Entry, 'key' | 'value'>

/**
 * Copies the cluster's entries from the vault into etcd, replacing anything that an interrupted attempt left there. No leader can be elected
 * until the transfer is complete. The vault is not changed, and its cluster entries must not change during the call.
 * @param term the first leader's term is higher than this
 * @throws {StorageError} P2P_CLUSTER_REFUSED if coordinators of the same cluster are using this etcd cluster
 */
export async function moveIn(
  needs: Pick<EtcdNeeds, 'clock' | 'random'>,
  keyspace: Keyspace,
  { vault, rootKeyEntry = ROOT_KEY_ENTRY, term = 0 }: { vault: Vault; term?: number } & RootKeyName,
): Promise<void> {
  const keys = keysOf(keyspace)
  const entries = (await vault.store.range(''))
    .map(({ key, value }) => ({ key: key === rootKeyEntry ? ROOT_KEY_ENTRY : key, value }))
    .filter(({ key }) => isClusterKey(key))
  // After a completed move the vault has no cluster entries, and another move would replace the only state with nothing.
  if (!entries.some(({ key }) => key === ROOT_KEY_ENTRY)) {
    throw refusalError(`Cannot copy the state into etcd: the vault does not contain the root CA key (${rootKeyEntry})`)
  }
  const fence = await beginMove(keyspace)
  const origin = { key: ORIGIN_KEY, value: jsonValue(originOf(vault.keys())) }
  await apply(new EtcdStore(needs, keyspace, fence), [...entries, origin].map(putOf))
  const { succeeded } = await keyspace.client.call<TxnResponse>('kv/txn', {
    compare: [createdAt(fence.key, fence.createRevision)],
    success: [
      putRequest(keys.term, String(term)),
      putRequest(keys.ready, dataKeyId(keyspace)),
      deleteRequest(fence.key),
    ],
  })
  if (!succeeded) throw interruptedError()
}

/**
 * Marks a vault that does not hold the cluster's state. A release without etcd support creates a new CA in such a vault if `coordinator_mode`
 * is set, but only while this entry is absent. The value is not JSON, and short enough to be quoted in the error with which that release exits.
 */
export const CA_GUARD = { type: 'put', key: 'pki/issuing', value: Buffer.from('use a newer p2p') } satisfies StoreWrite

/** Deletes the cluster's entries from the vault, once it is recorded that etcd holds them. {@link CA_GUARD} stays. */
export async function dropClusterEntries(store: ControlStore, rootKeyEntry = ROOT_KEY_ENTRY): Promise<void> {
  const moved = (await store.range('')).filter(({ key }) => key === rootKeyEntry || isClusterKey(key))
  const isGuard = ({ key, value }: Pair): boolean => key === CA_GUARD.key && CA_GUARD.value.equals(value)
  await apply(
    store,
    moved.filter((entry) => !isGuard(entry)).map(({ key }) => ({ type: 'delete', key })),
  )
}

/**
 * Copies the cluster's entries from etcd into the open vault, and re-encrypts the vault so that the cluster's first recovery key opens it.
 * Nothing may write to etcd meanwhile. etcd is not changed, so an interrupted call can be repeated.
 * @throws {StorageError} as {@link readClusterEntries} does; P2P_STORAGE_FULL
 */
export async function moveOut(
  needs: Pick<EtcdNeeds, 'random'>,
  keyspace: Keyspace,
  { vault, unlock, rootKeyEntry = ROOT_KEY_ENTRY }: { vault: Vault; unlock: UnlockKey } & RootKeyName,
): Promise<void> {
  const { entries, origin } = await readState(keyspace, rootKeyEntry)
  const keys = await keysFor(needs, origin, vault.keys(), unlock)
  await dropClusterEntries(vault.store, rootKeyEntry)
  await apply(vault.store, entries.map(putOf))
  await vault.replaceKeys(keys)
}

/**
 * Writes a vault file with the cluster's entries at one revision and this node's own entries. It restores to one coordinator, and opens with
 * `unlock` or the cluster's first recovery key. Safe while the node is running.
 * @param options `extra` entries are added last, and replace entries with the same key
 * @throws {StorageError} as {@link readClusterEntries} and {@link writeBackup} do
 */
export async function writeClusterBackup(
  needs: Pick<EtcdNeeds, 'files' | 'random'>,
  keyspace: Keyspace,
  options: { vaultPath: string; unlock: UnlockKey; targetPath: string; extra?: readonly Pair[] } & RootKeyName,
): Promise<VaultReport> {
  const { vaultPath, unlock, targetPath, extra = [], rootKeyEntry = ROOT_KEY_ENTRY } = options
  const { header, masterKey: ownKey, state: own } = await loadVault(needs.files, vaultPath, unlock)
  const { entries, origin } = await readState(keyspace, rootKeyEntry)
  const ownEntries = [...own.range('')].filter(
    ({ key }) => !isClusterKey(key) && !key.startsWith(ETCD_MEMBERSHIP_PREFIX),
  )
  const state = new VaultState()
  state.apply({ revision: 1, changes: [...ownEntries, ...entries, ...extra].map(putOf) })
  const { masterKey, storageId, slots } = await keysFor(needs, origin, { ...header, masterKey: ownKey }, unlock)
  await writeBackup(needs, targetPath, { generation: 1, storageId, slots }, masterKey, state)
  return verifyVault(needs.files, targetPath, unlock)
}

/** Deletes the cluster's keys from etcd, unless they now belong to another set of coordinators. */
export async function clearKeyspace(keyspace: Keyspace): Promise<void> {
  const { root, ready } = keysOf(keyspace)
  const isOurs = { key: encode(ready), target: 'VALUE', result: 'EQUAL', value: encode(dataKeyId(keyspace)) }
  const request = { compare: [isOurs], success: [{ request_delete_range: prefixRange(root) }] }
  await keyspace.client.call('kv/txn', request, { isRepeatable: true })
}

/** Empties the keyspace and returns the fence for the transfer. A delayed write from an earlier attempt fails against the new fence. */
async function beginMove(keyspace: Keyspace): Promise<Fence> {
  const { client } = keyspace
  const { root, leader, moving } = keysOf(keyspace)
  const emptied = await client.call<TxnResponse>('kv/txn', {
    compare: [createdAt(leader, 0)],
    success: [{ request_delete_range: prefixRange(root) }],
  })
  if (!emptied.succeeded) {
    throw refusalError(
      `Another coordinator of this cluster is the leader in etcd (${leader}). Stop the former coordinators, or use another etcd cluster`,
    )
  }
  const started = await client.call<TxnResponse>('kv/txn', { success: [putRequest(moving, '')] })
  const ended = new AbortController()
  return {
    key: moving,
    createRevision: revisionOf(started),
    signal: ended.signal,
    isCurrent: () => !ended.signal.aborted,
    end: () => ended.abort(interruptedError()),
  }
}

async function readState(keyspace: Keyspace, rootKeyEntry: string): Promise<{ entries: Pair[]; origin: StoredOrigin }> {
  const all = await readClusterEntries(keyspace, '')
  const origin = all.find(({ key }) => key === ORIGIN_KEY)
  if (!origin) {
    const message = `The entry ${ORIGIN_KEY} was deleted from etcd. Restore a backup with "p2p storage restore"`
    throw new StorageError('P2P_STORAGE_DAMAGED', message)
  }
  const entries = all
    .filter(({ key }) => !key.startsWith(COORDINATORS_PREFIX))
    .map(({ key, value }) => ({ key: key === ROOT_KEY_ENTRY ? rootKeyEntry : key, value }))
  return { entries, origin: parseJsonValue(origin.value) as StoredOrigin }
}

function originOf({ masterKey, storageId, slots }: VaultKeys): StoredOrigin {
  const recoverySlots = slots
    .filter(({ kind }) => kind === 'recovery')
    .map(({ salt, hint, wrappedKey }) => ({
      salt: toBase64Url(salt),
      hint: toBase64Url(hint),
      wrappedKey: toBase64Url(wrappedKey),
    }))
  return { masterKey: toBase64Url(masterKey), storageId: toBase64Url(storageId), recoverySlots }
}

/** Returns the first vault's keys with a slot for this node's secret. The first vault itself keeps its slots, which may have been replaced. */
async function keysFor(
  { random }: Pick<EtcdNeeds, 'random'>,
  origin: StoredOrigin,
  own: VaultKeys,
  unlock: UnlockKey,
): Promise<VaultKeys> {
  const masterKey = fromBase64Url(origin.masterKey)
  const storageId = fromBase64Url(origin.storageId)
  if (toHex(storageId) === toHex(own.storageId)) return own
  if (unlock.kind === 'recovery') {
    throw refusalError(
      "This node's vault was unlocked with its own recovery key, but the copy must open with the recovery key of the first coordinator. Unlock the vault with its key file or password instead",
    )
  }
  const recoverySlots = origin.recoverySlots.map(
    ({ salt, hint, wrappedKey }): KeySlot => ({
      kind: 'recovery',
      iterations: 0,
      salt: fromBase64Url(salt),
      hint: fromBase64Url(hint),
      wrappedKey: fromBase64Url(wrappedKey),
    }),
  )
  return { masterKey, storageId, slots: [await makeSlot(random, unlock, storageId, masterKey), ...recoverySlots] }
}

async function apply(store: ControlStore, operations: StoreWrite[]): Promise<void> {
  await transactSteps(
    store,
    operations.map((operation) => ({ operations: [operation] })),
  )
}

function putOf({ key, value }: Pair): StoreWrite {
  return { type: 'put', key, value }
}

function deleteRequest(key: string): object {
  return { request_delete_range: { key: encode(key) } }
}

function interruptedError(): StorageError {
  return etcdUnavailable('The copy into etcd was interrupted. The vault is unchanged. Repeat the command')
}
