import {
  type StoreWrite,
  type Transaction,
  TRANSACTION_OPERATIONS_MAX,
  type TransactionResult,
} from '../../base/store/control-store.ts'
import { StorageError } from '../../base/errors.ts'
import { formatBytes } from '../../base/binary/bytes.ts'
import { KEY_BYTES_MAX, STATE_BYTES_MAX, TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX } from './limits.ts'
import { type Commit, changeBytes } from './records.ts'
import type { VaultState } from './state.ts'

/**
 * Evaluates a group of transactions before any of them is applied. Each transaction sees the effects of the transactions before it in the
 * group. The vault's state is not modified here; the commits are applied once they are durable.
 */
export class TransactionBatch {
  readonly commits: Commit[] = []
  readonly #state: VaultState
  /** Revision of each key that this batch changed, or 0 if the batch deleted the key. */
  readonly #revisions = new Map<string, number>()
  #addedBytes = 0

  constructor(state: VaultState) {
    this.#state = state
  }

  /**
   * @returns `succeeded` false if a compare fails; a transaction that changes nothing creates no commit
   * @throws {StorageError} P2P_STORAGE_FULL; only this transaction is dropped
   */
  transact(transaction: Transaction): TransactionResult {
    const holds = (transaction.compares ?? []).every(({ key, revision }) => this.#revisionOf(key) === revision)
    if (!holds) return { succeeded: false, revision: this.#revision }
    const changes = transaction.operations.filter((operation) => !this.#isNoOp(operation))
    if (changes.length === 0) return { succeeded: true, revision: this.#revision }
    this.#check(changes)
    const commit: Commit = { revision: this.#revision + 1, changes }
    this.commits.push(commit)
    for (const { type, key } of changes) this.#revisions.set(key, type === 'put' ? commit.revision : 0)
    return { succeeded: true, revision: commit.revision }
  }

  get #revision(): number {
    return this.#state.revision + this.commits.length
  }

  #revisionOf(key: string): number {
    return this.#revisions.get(key) ?? this.#state.get(key)?.revision ?? 0
  }

  #isNoOp(operation: StoreWrite): boolean {
    return operation.type === 'delete' && this.#revisionOf(operation.key) === 0
  }

  #check(changes: StoreWrite[]): void {
    let addedBytes = 0
    for (const change of changes) {
      if (change.type !== 'put') continue
      addedBytes += change.key.length + change.value.byteLength
    }
    if (addedBytes > 0 && this.#state.bytes + this.#addedBytes + addedBytes > STATE_BYTES_MAX) {
      const message = `The vault is full: it holds ${formatBytes(this.#state.bytes)}, and the limit is ${formatBytes(STATE_BYTES_MAX)}. Delete data that is no longer needed`
      throw new StorageError('P2P_STORAGE_FULL', message, { bytes: this.#state.bytes, bytesMax: STATE_BYTES_MAX })
    }
    this.#addedBytes += addedBytes
  }
}

/**
 * Checks a transaction and copies it, so that later changes by the caller have no effect.
 * @throws {StorageError} P2P_STORAGE_KEY_INVALID, P2P_STORAGE_VALUE_TOO_LARGE
 */
export function checkedTransaction(transaction: Transaction): { transaction: Transaction; bytes: number } {
  const compares = (transaction.compares ?? []).map(({ key, revision }) => ({ key, revision }))
  if (transaction.operations.length + compares.length > TRANSACTION_OPERATIONS_MAX) {
    throw tooLarge(`A transaction can have at most ${TRANSACTION_OPERATIONS_MAX} operations and compares`)
  }
  // On etcd, one comparison is reserved for fencing.
  if (compares.length === TRANSACTION_OPERATIONS_MAX) {
    throw tooLarge(`A transaction can have at most ${TRANSACTION_OPERATIONS_MAX - 1} compares`)
  }
  const keys = new Set<string>()
  for (const { key } of compares) checkKey(key)
  const operations = transaction.operations.map((operation): StoreWrite => {
    checkKey(operation.key)
    if (keys.has(operation.key)) throw keyInvalid(operation.key, 'is changed twice in one transaction')
    keys.add(operation.key)
    if (operation.type === 'delete') return { type: 'delete', key: operation.key }
    if (operation.value.byteLength > VALUE_BYTES_MAX) {
      throw tooLarge(
        `The value of ${operation.key} is too large: ${formatBytes(operation.value.byteLength)} exceeds the limit of ${formatBytes(VALUE_BYTES_MAX)}`,
      )
    }
    return { ...operation, value: new Uint8Array(operation.value) }
  })
  const bytes = operations.reduce((sum, operation) => sum + changeBytes(operation), 0)
  if (bytes > TRANSACTION_BYTES_MAX) {
    throw tooLarge(
      `The transaction exceeds the limit of ${formatBytes(TRANSACTION_BYTES_MAX)}. Split it into smaller transactions`,
    )
  }
  return { transaction: { compares, operations }, bytes }
}

/** @throws {StorageError} P2P_STORAGE_KEY_INVALID */
function checkKey(key: string): void {
  if (key.length === 0) throw keyInvalid(key, 'is empty')
  if (!key.isWellFormed()) throw keyInvalid(key.toWellFormed(), 'is not valid Unicode')
  if (new TextEncoder().encode(key).byteLength > KEY_BYTES_MAX)
    throw keyInvalid(key, `is longer than ${KEY_BYTES_MAX} bytes`)
}

function keyInvalid(key: string, reason: string): StorageError {
  const shown = key.slice(0, 80)
  return new StorageError('P2P_STORAGE_KEY_INVALID', `Key "${shown}" ${reason}`, { key: shown })
}

function tooLarge(message: string): StorageError {
  return new StorageError('P2P_STORAGE_VALUE_TOO_LARGE', message)
}
