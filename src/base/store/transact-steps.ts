import {
  type Compare,
  type ControlStore,
  type StoreWrite,
  TRANSACTION_OPERATIONS_MAX,
  type TransactionResult,
} from './control-store.ts'

/**
 * Target size of the keys and values in one transaction. It equals the maximum size of a single value, and is below etcd's default limit of
 * 1.5 MiB.
 */
const TRANSACTION_BYTES = 1024 * 1024

/** Operations that are committed atomically. A step may have at most {@link TRANSACTION_OPERATIONS_MAX} operations and comparisons in total. */
export interface TransactionStep {
  operations: readonly StoreWrite[]
  /** Called once the operations are durable, so that in-memory state matches the store even if a later step fails. */
  onDurable?: (revision: number) => void
}

/**
 * Changes any number of entries in as few transactions as the store's limits allow. The process may crash between transactions, so put
 * protective steps first and clean-up steps last, and make sure that repeating the call completes the work.
 * @param compares must hold for every transaction; a key changed by an earlier step is compared with its new revision
 * @returns `succeeded` false if a compare fails; steps whose `onDurable` was called remain in effect
 * @throws {StorageError} as {@link ControlStore.transact} does; committed steps remain in effect
 */
export async function transactSteps(
  store: ControlStore,
  steps: Iterable<TransactionStep>,
  compares: readonly Compare[] = [],
): Promise<TransactionResult> {
  const expected = new Map(compares.map(({ key, revision }) => [key, revision]))
  let result: TransactionResult = { succeeded: true, revision: store.revision }
  for (const { operations, callbacks } of transactionsOf(steps, TRANSACTION_OPERATIONS_MAX - expected.size)) {
    result = await store.transact({
      compares: [...expected].map(([key, revision]) => ({ key, revision })),
      operations: [...operations.values()],
    })
    if (!result.succeeded) return result
    for (const { type, key } of operations.values()) {
      if (expected.has(key)) expected.set(key, type === 'put' ? result.revision : 0)
    }
    for (const callback of callbacks) callback(result.revision)
  }
  return result
}

interface Batch {
  /** Operations indexed by key, so that a later operation on a key replaces an earlier one. */
  operations: Map<string, StoreWrite>
  callbacks: ((revision: number) => void)[]
}

function* transactionsOf(steps: Iterable<TransactionStep>, operationsMax: number): Generator<Batch, void, undefined> {
  let batch: Batch = { operations: new Map(), callbacks: [] }
  let bytes = 0
  for (const { operations, onDurable } of steps) {
    const stepBytes = operations.reduce((sum, operation) => sum + bytesOf(operation), 0)
    const isFull = batch.operations.size + operations.length > operationsMax || bytes + stepBytes > TRANSACTION_BYTES
    if (isFull && batch.operations.size > 0) {
      yield batch
      batch = { operations: new Map(), callbacks: [] }
      bytes = 0
    }
    for (const operation of operations) batch.operations.set(operation.key, operation)
    if (onDurable) batch.callbacks.push(onDurable)
    bytes += stepBytes
  }
  if (batch.operations.size > 0) yield batch
}

function bytesOf(operation: StoreWrite): number {
  return operation.key.length + (operation.type === 'put' ? operation.value.byteLength : 0)
}
