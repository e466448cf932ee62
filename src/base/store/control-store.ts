/** A stored value. `revision` is the store revision of its last change; `version` counts changes to this key, starting at 1. */
export interface Entry {
  key: string
  value: Uint8Array
  createRevision: number
  revision: number
  version: number
}

/** Succeeds if the key was last changed at exactly this revision. Revision 0 means that the key must not exist. */
export interface Compare {
  key: string
  revision: number
}

export type StoreWrite = { type: 'put'; key: string; value: Uint8Array } | { type: 'delete'; key: string }

/**
 * Maximum number of operations and comparisons in one transaction. This matches etcd's default (`--max-txn-ops`). Use `transactSteps` for
 * larger changes.
 */
export const TRANSACTION_OPERATIONS_MAX = 128

export interface Transaction {
  compares?: Compare[]
  operations: StoreWrite[]
}

/** If `succeeded` is false, a comparison failed. In that case nothing was written, and `revision` is the current revision. */
export interface TransactionResult {
  succeeded: boolean
  revision: number
}

export type ChangeEvent = { type: 'put'; entry: Entry } | { type: 'delete'; key: string; revision: number }

/**
 * The store for data that must not be lost: issued certificates, tokens, users and desired state. The vault implements this interface for a
 * single coordinator. An external engine with etcd's semantics could replace the vault. Keys are UTF-8 paths of at most 512 bytes, such as
 * `pki/issued/01ab…`. Values are at most 1 MiB.
 */
export interface ControlStore {
  /** Revision of the last commit. Increases by one with each commit. */
  readonly revision: number
  get(key: string): Promise<Entry | undefined>
  /** All entries whose key begins with `prefix`, in key order. */
  range(prefix: string, limit?: number): Promise<Entry[]>
  /**
   * Applies all operations or none; resolves once they are durable.
   * @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_CLOSED, P2P_STORAGE_FAILED, P2P_STORAGE_VALUE_TOO_LARGE
   */
  transact(transaction: Transaction): Promise<TransactionResult>
  /**
   * Yields every change under `prefix` in order, starting at `fromRevision` (default: now), until the signal aborts.
   * @throws {StorageError} P2P_STORAGE_COMPACTED if `fromRevision` is older than the retained history
   */
  watch(prefix: string, options: { fromRevision?: number; signal: AbortSignal }): AsyncIterable<ChangeEvent>
}

/** Writes a key unconditionally. */
export async function put(store: ControlStore, key: string, value: Uint8Array): Promise<number> {
  return (await store.transact({ operations: [{ type: 'put', key, value }] })).revision
}

const utf8Encoder = new TextEncoder()
const utf8Decoder = new TextDecoder()

/** Returns the JSON stored under `key`, or undefined. The type is not checked, because only P2P Core writes to the store. */
export async function getJson<T>(store: ControlStore, key: string): Promise<T | undefined> {
  const entry = await store.get(key)
  return entry && (parseJsonValue(entry.value) as T)
}

/** Parses UTF-8 JSON, such as the bytes of {@link jsonValue}. */
export function parseJsonValue(bytes: Uint8Array): unknown {
  return JSON.parse(utf8Decoder.decode(bytes))
}

/** Encodes a value in the format that {@link getJson} reads. */
export function jsonValue(value: unknown): Uint8Array {
  return utf8Encoder.encode(JSON.stringify(value))
}
