import type { TransactionResult } from '../base/store/control-store.ts'
import { codeOf, StorageError } from '../base/errors.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import type { Journal } from './journal.ts'
import type { ChangeHistory } from './vault/change-history.ts'
import { QUEUED_BYTES_MAX, QUEUED_TRANSACTIONS_MAX, TRANSACTION_BYTES_MAX } from './vault/limits.ts'
import { TransactionBatch } from './vault/transaction-batch.ts'
import type { VaultState } from './vault/state.ts'

/** A write request. It is evaluated against the current state when it reaches the front of the queue. */
export interface CommitRequest {
  /** Maximum number of bytes that the request writes. */
  bytes: number
  decide(stage: TransactionBatch): TransactionResult
}

export interface CommitQueueOptions {
  state: VaultState
  history: ChangeHistory
  journal: Journal
  /** Called once commits are durable and applied. */
  onCommit(): void
  /** Called once, when the queue can no longer commit anything. */
  onFailure(error: StorageError): void
}

interface Waiting extends CommitRequest {
  resolve(result: TransactionResult): void
  reject(error: unknown): void
}

/**
 * Queues all writes and uses group commit: requests that arrive while the disk is busy share one record and one sync. A lone request is
 * written immediately. Each group is evaluated, made durable, applied and acknowledged in that order, so no caller sees a change that a crash
 * could undo.
 */
export class CommitQueue {
  readonly state: VaultState
  readonly history: ChangeHistory
  /** Replaced when compaction switches to a new vault file. This only happens inside {@link exclusive}. */
  journal: Journal
  readonly #options: CommitQueueOptions
  #waiting: Waiting[] = []
  #waitingBytes = 0
  #draining: Promise<void> | undefined
  readonly #queue = new SerialQueue()
  #ended: StorageError | undefined

  constructor(options: CommitQueueOptions) {
    this.#options = options
    this.state = options.state
    this.history = options.history
    this.journal = options.journal
  }

  /** Reason why no more requests are accepted. */
  get ended(): StorageError | undefined {
    return this.#ended
  }

  /**
   * Resolves once the request has been evaluated and any change is durable.
   * @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_OVERLOADED, P2P_STORAGE_CLOSED or P2P_STORAGE_FAILED, or any error from `decide`
   */
  submit(request: CommitRequest): Promise<TransactionResult> {
    if (this.#ended) return Promise.reject(this.#ended)
    const isFull =
      this.#waiting.length >= QUEUED_TRANSACTIONS_MAX || this.#waitingBytes + request.bytes > QUEUED_BYTES_MAX
    if (isFull) {
      const message = `Storage is overloaded: ${this.#waiting.length} transactions are waiting for the disk. Try again later`
      return Promise.reject(new StorageError('P2P_STORAGE_OVERLOADED', message))
    }
    this.#waitingBytes += request.bytes
    return new Promise((resolve, reject) => {
      this.#waiting.push({ ...request, resolve, reject })
      this.#draining ??= this.#drain()
    })
  }

  /** Runs the task while no commit is in progress. Tasks and commit groups run in FIFO order. */
  exclusive<T>(task: () => Promise<T>): Promise<T> {
    return this.#queue.run(task)
  }

  /** Stops accepting requests. Resolves once all accepted requests have settled. */
  async close(reason: StorageError): Promise<void> {
    this.#ended ??= reason
    await this.#draining
    await this.exclusive(async () => {})
  }

  /** Stops permanently and rejects the waiting requests, because changes can no longer be made durable. */
  fail(error: StorageError): void {
    if (codeOf(this.#ended) === 'P2P_STORAGE_FAILED') return
    this.#ended = error
    for (const waiting of this.#waiting.splice(0)) waiting.reject(error)
    this.#waitingBytes = 0
    this.#options.onFailure(error)
  }

  async #drain(): Promise<void> {
    // The commit starts a microtask later, so that all writers that were waiting for the previous group can join the next group.
    while (this.#waiting.length > 0) await this.exclusive(() => this.#commitGroup(this.#takeGroup()))
    this.#draining = undefined
  }

  #takeGroup(): Waiting[] {
    let count = 0
    let bytes = 0
    for (const waiting of this.#waiting) {
      if (count > 0 && bytes + waiting.bytes > TRANSACTION_BYTES_MAX) break
      count++
      bytes += waiting.bytes
    }
    this.#waitingBytes -= bytes
    return this.#waiting.splice(0, count)
  }

  async #commitGroup(group: Waiting[]): Promise<void> {
    const stage = new TransactionBatch(this.state)
    const answers = group.map((waiting) => decide(waiting, stage))
    try {
      if (stage.commits.length > 0) await this.journal.append(stage.commits)
      for (const commit of stage.commits) this.history.add(commit.revision, this.state.apply(commit))
    } catch (error) {
      for (const waiting of group) waiting.reject(error)
      if (codeOf(error) !== 'P2P_STORAGE_FULL') this.fail(asFailure(error))
      return
    }
    for (const callback of answers) callback()
    if (stage.commits.length > 0) this.#options.onCommit()
  }
}

/**
 * A caller's promise is settled only after the whole group is written, because even a failed comparison may depend on a change that is not yet
 * durable.
 */
function decide(waiting: Waiting, stage: TransactionBatch): () => void {
  try {
    const result = waiting.decide(stage)
    return () => waiting.resolve(result)
  } catch (error) {
    return () => waiting.reject(error)
  }
}

function asFailure(cause: unknown): StorageError {
  if (cause instanceof StorageError) return cause
  return new StorageError(
    'P2P_STORAGE_FAILED',
    'A commit failed unexpectedly. The vault accepts no more writes',
    {},
    { cause },
  )
}
