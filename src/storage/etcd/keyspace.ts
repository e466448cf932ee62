import { createCipheriv, createDecipheriv } from 'node:crypto'
import type { Entry } from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { ChangeCounter } from './change-counter.ts'
import type { EtcdClient } from './client.ts'
import { refusalError } from './errors.ts'
import { dataKeyId, keysOf } from './key-names.ts'
import { decode, encode, type KeyValue, prefixRange, type RangeResponse, revisionOf } from './wire.ts'

const FORMAT = 1
const NONCE_BYTES = 12
const TAG_BYTES = 16
/** Entries per request. A page of typical entries is parsed and decrypted in a few milliseconds. */
const PAGE_ENTRIES = 200

/** One cluster's part of an etcd cluster: the keys under `/p2p/<cluster>/`. */
export interface Keyspace {
  client: EtcdClient
  cluster: string
  /** 32 random bytes that encrypt all values. Each coordinator stores the key in its own vault. */
  dataKey: Uint8Array
  /** Set for an external etcd, which its owner can restore from a snapshot. */
  changes?: ChangeCounter | undefined
}

/** Explains why the state in etcd must not be used, given the `ready` key. Returns undefined if it is this cluster's complete state. */
export function stateProblem(keyspace: Keyspace, ready: KeyValue | undefined): string | undefined {
  const { root } = keysOf(keyspace)
  if (!ready) {
    return `etcd does not contain the cluster's state under ${root}. Check etcd_endpoints if it is set. If the data is lost, restore a backup with "p2p storage restore"`
  }
  if (decode(ready.value).toString() === dataKeyId(keyspace)) return undefined
  return `The state under ${root} in etcd was written by another set of coordinators. Remove this coordinator and add it again`
}

/** Encrypts a value as `format | nonce | ciphertext | tag`. The key's name is authenticated, so values cannot be swapped. */
export function seal({ dataKey }: Keyspace, random: Random, key: string, value: Uint8Array): Uint8Array {
  const nonce = random.bytes(NONCE_BYTES)
  const cipher = createCipheriv('aes-256-gcm', dataKey, nonce).setAAD(Buffer.from(key))
  return Buffer.concat([Uint8Array.of(FORMAT), nonce, cipher.update(value), cipher.final(), cipher.getAuthTag()])
}

/** Returns the control store key of an entry in etcd. */
export function keyOf(keyspace: Keyspace, stored: KeyValue): string {
  return decode(stored.key).toString().slice(keysOf(keyspace).data.length)
}

/** Decrypts an entry. @throws {StorageError} P2P_STORAGE_DAMAGED */
export function entryOf(keyspace: Keyspace, stored: KeyValue): Entry {
  const key = keyOf(keyspace, stored)
  return {
    key,
    value: unseal(keyspace, key, decode(stored.value)),
    createRevision: Number(stored.create_revision),
    revision: Number(stored.mod_revision),
    version: Number(stored.version),
  }
}

/** Reads the entries under a prefix in key order, all at one revision: by default the current one. @throws {EtcdError} */
export async function readRange(
  keyspace: Keyspace,
  prefix: string,
  { limit = Infinity, revision }: { limit?: number; revision?: number } = {},
): Promise<{ entries: Entry[]; revision: number }> {
  const range = prefixRange(keysOf(keyspace).data + prefix)
  const entries: Entry[] = []
  while (entries.length < limit) {
    const request = { ...range, limit: Math.min(PAGE_ENTRIES, limit - entries.length), revision }
    const page = await keyspace.client.call<RangeResponse>('kv/range', request, { isRepeatable: true })
    revision ??= revisionOf(page)
    for (const stored of page.kvs ?? []) entries.push(entryOf(keyspace, stored))
    if (!page.more) break
    range.key = encode(Buffer.concat([decode(page.kvs?.at(-1)?.key), Uint8Array.of(0)]))
  }
  return { entries, revision: revision ?? 0 }
}

/**
 * Reads the cluster's entries under a prefix at one revision. Any coordinator may call this; it needs no term.
 * @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE; P2P_CLUSTER_REFUSED if etcd does not hold this cluster's state
 */
export async function readClusterEntries(keyspace: Keyspace, prefix: string): Promise<Entry[]> {
  const request = { key: encode(keysOf(keyspace).ready) }
  const ready = await keyspace.client.call<RangeResponse>('kv/range', request, { isRepeatable: true })
  const problem = stateProblem(keyspace, ready.kvs?.[0])
  if (problem !== undefined) throw refusalError(problem)
  return (await readRange(keyspace, prefix, { revision: revisionOf(ready) })).entries
}

function unseal({ dataKey }: Keyspace, key: string, sealed: Buffer): Uint8Array {
  try {
    if (sealed[0] !== FORMAT) throw new RangeError('unknown format')
    const nonce = sealed.subarray(1, 1 + NONCE_BYTES)
    const decipher = createDecipheriv('aes-256-gcm', dataKey, nonce, { authTagLength: TAG_BYTES })
    decipher.setAAD(Buffer.from(key)).setAuthTag(sealed.subarray(-TAG_BYTES))
    const value = new Uint8Array(decipher.update(sealed.subarray(1 + NONCE_BYTES, -TAG_BYTES)))
    decipher.final()
    return value
  } catch (cause) {
    const message = `Cannot decrypt the entry ${key} in etcd: it was changed by another program, or written with another data key. Restore a backup with "p2p storage restore"`
    throw new StorageError('P2P_STORAGE_DAMAGED', message, { key }, { cause })
  }
}
