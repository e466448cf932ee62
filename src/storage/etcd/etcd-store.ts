import type {
  ChangeEvent,
  Compare,
  ControlStore,
  Entry,
  StoreWrite,
  Transaction,
  TransactionResult,
} from '../../base/store/control-store.ts'
import { messageOf, StorageError } from '../../base/errors.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import { delay } from '../../base/time.ts'
import { QUEUED_BYTES_MAX, QUEUED_TRANSACTIONS_MAX } from '../vault/limits.ts'
import { checkedTransaction } from '../vault/transaction-batch.ts'
import { outcomeUnknown } from './errors.ts'
import { EtcdError, type Failure, type EtcdFailureKind } from './failure.ts'
import { keysOf } from './key-names.ts'
import { entryOf, type Keyspace, readRange, seal } from './keyspace.ts'
import type { EtcdNeeds } from './needs.ts'
import { watchEntries } from './watch.ts'
import { changedAt, createdAt, encode, putRequest, type RangeResponse, revisionOf, type TxnResponse } from './wire.ts'

/** Half of the client's connections, so that a lease renewal never waits behind the store's requests. */
const REQUESTS_MAX = 32
const RETRY_MS = 100
const RETRY_FOR_MS = 5_000
/** Commits are counted in a write of their own. It waits for the request's further commits, and is rare enough not to delay a series of them. */
const COUNT_AFTER_MS = 20
const COUNT_PAUSE_MS = 250
/** Failures that usually pass within seconds. */
const PASSING: ReadonlySet<EtcdFailureKind> = new Set(['unreachable', 'no-quorum', 'busy', 'other'])

/** The right to write. It lasts while `key` is the one that was created at `createRevision`. */
export interface Fence {
  readonly key: string
  readonly createRevision: number
  /** Aborted once the right is lost, with the error that callers receive from then on. */
  readonly signal: AbortSignal
  /** Whether the right is still held, as far as this process can tell. */
  isCurrent(): boolean
  /** Gives up the right. @param reason a lower-case clause */
  end(reason: string): void
}

/**
 * Runs transactions that share a key in the order of their calls, as the vault does. Requests on different connections can overtake each other,
 * which would leave an older value in etcd than in the leader's memory.
 */
class WriteOrder {
  /** The last unfinished transaction that uses each key. */
  readonly #last = new Map<string, Promise<unknown>>()
  #count = 0
  #bytes = 0

  /** @throws {StorageError} P2P_STORAGE_OVERLOADED, or the error from `write` */
  async run<T>(keys: readonly string[], bytes: number, write: () => Promise<T>): Promise<T> {
    if (this.#count >= QUEUED_TRANSACTIONS_MAX || this.#bytes + bytes > QUEUED_BYTES_MAX) {
      throw new StorageError('P2P_STORAGE_OVERLOADED', 'Too many changes are waiting for etcd. Retry shortly')
    }
    const result = Promise.allSettled(keys.flatMap((key) => this.#last.get(key) ?? [])).then(write)
    for (const key of keys) this.#last.set(key, result)
    this.#count++
    this.#bytes += bytes
    try {
      return await result
    } finally {
      this.#count--
      this.#bytes -= bytes
      for (const key of keys) if (this.#last.get(key) === result) this.#last.delete(key)
    }
  }
}

/**
 * etcd as a {@link ControlStore}, for one term. Every transaction also compares the fence, so a deposed leader stores nothing. A write that
 * may have reached etcd is never repeated: if it gets no response, the term ends, and the next leader reads what is really there.
 */
export class EtcdStore implements ControlStore {
  readonly #needs: Pick<EtcdNeeds, 'clock' | 'random'>
  readonly #keyspace: Keyspace
  readonly #fence: Fence
  readonly #prefix: string
  readonly #writes = new WriteOrder()
  readonly #requests = new Semaphore(REQUESTS_MAX)
  #revision: number
  #hasUncounted = false
  #isCounting = false

  constructor(needs: Pick<EtcdNeeds, 'clock' | 'random'>, keyspace: Keyspace, fence: Fence) {
    this.#needs = needs
    this.#keyspace = keyspace
    this.#fence = fence
    this.#prefix = keysOf(keyspace).data
    this.#revision = fence.createRevision
  }

  /** The revision of this term's last transaction. Other users of the same etcd cluster cause gaps. */
  get revision(): number {
    return this.#revision
  }

  async get(key: string): Promise<Entry | undefined> {
    const request = { key: encode(this.#prefix + key) }
    const { kvs } = await this.#read(() =>
      this.#keyspace.client.call<RangeResponse>('kv/range', request, { isRepeatable: true }),
    )
    return kvs?.[0] && entryOf(this.#keyspace, kvs[0])
  }

  async range(prefix: string, limit = Infinity): Promise<Entry[]> {
    return (await this.#read(() => readRange(this.#keyspace, prefix, { limit }))).entries
  }

  /** @throws {StorageError} also P2P_CLUSTER_NO_LEADER (nothing was stored) and P2P_STORAGE_OUTCOME_UNKNOWN */
  async transact(transaction: Transaction): Promise<TransactionResult> {
    const checked = checkedTransaction(transaction)
    const { compares = [], operations } = checked.transaction
    const keys = [...compares, ...operations].map(({ key }) => key)
    return this.#writes.run(keys, checked.bytes, () => this.#commit(compares, operations))
  }

  /** Also finishes, without an error, when the term ends. */
  watch(
    prefix: string,
    { fromRevision = this.#revision + 1, signal }: { fromRevision?: number; signal: AbortSignal },
  ): AsyncIterable<ChangeEvent> {
    const combinedSignal = AbortSignal.any([signal, this.#fence.signal])
    const options = { prefix, revision: Math.max(1, fromRevision), signal: combinedSignal }
    return watchEntries(this.#needs.clock, this.#keyspace, options)
  }

  async #commit(compares: readonly Compare[], operations: readonly StoreWrite[]): Promise<TransactionResult> {
    const fence = this.#fence
    const send = (): Promise<TxnResponse> =>
      this.#keyspace.client.call('kv/txn', {
        compare: [
          createdAt(fence.key, fence.createRevision),
          ...compares.map(({ key, revision }) => changedAt(this.#prefix + key, revision)),
        ],
        success: operations.map((operation) => this.#requestFor(operation)),
        // Shows whether the fence or one of the caller's comparisons failed.
        failure: [{ request_range: { key: encode(fence.key) } }],
      })
    const response = await this.#attempt(send, ({ kind, isRejected }) => isRejected && PASSING.has(kind)).catch(
      (error: unknown) => {
        throw error === fence.signal.reason ? error : this.#writeError(error)
      },
    )
    const succeeded = response.succeeded === true
    const holder = response.responses?.[0]?.response_range?.kvs?.[0]
    if (!succeeded && Number(holder?.create_revision) !== fence.createRevision) {
      fence.end('its lease in etcd has expired')
      throw fence.signal.reason
    }
    this.#revision = Math.max(this.#revision, revisionOf(response))
    if (succeeded) void this.#count()
    return { succeeded, revision: revisionOf(response) }
  }

  /** Raises the change counter, if there is one, and retries until the term ends. Never rejects. */
  async #count(): Promise<void> {
    const { changes, client } = this.#keyspace
    const pause = (durationMs: number) => delay(this.#needs.clock, durationMs, this.#fence.signal).catch(() => {})
    this.#hasUncounted = true
    if (!changes || this.#isCounting) return
    this.#isCounting = true
    await pause(COUNT_AFTER_MS)
    while (this.#hasUncounted && this.#fence.isCurrent()) {
      this.#hasUncounted = false
      await changes.increment(client, this.#fence).catch(() => (this.#hasUncounted = true))
      await pause(COUNT_PAUSE_MS)
    }
    this.#isCounting = false
  }

  #read<T>(read: () => Promise<T>): Promise<T> {
    return this.#attempt(read, ({ kind }) => PASSING.has(kind))
  }

  /** Retries through an election inside etcd, so that the failure of a standby is only a pause. A longer outage ends the term. */
  #attempt<T>(call: () => Promise<T>, mayRetry: (failure: Failure) => boolean): Promise<T> {
    const { clock } = this.#needs
    return this.#requests.run(async () => {
      const deadlineMs = clock.nowMs() + RETRY_FOR_MS
      for (;;) {
        this.#checkTerm()
        try {
          return await call()
        } catch (error) {
          if (!(error instanceof EtcdError && mayRetry(error.failure)) || clock.nowMs() >= deadlineMs) throw error
        }
        await delay(clock, RETRY_MS, this.#fence.signal)
      }
    })
  }

  #checkTerm(): void {
    if (!this.#fence.isCurrent()) throw this.#fence.signal.reason
  }

  #requestFor(operation: StoreWrite): object {
    const key = this.#prefix + operation.key
    if (operation.type === 'delete') return { request_delete_range: { key: encode(key) } }
    return putRequest(key, seal(this.#keyspace, this.#needs.random, operation.key, operation.value))
  }

  #writeError(error: unknown): StorageError {
    const reason = messageOf(error)
    if (!(error instanceof EtcdError && error.failure.isRejected)) {
      this.#fence.end(`a write was not confirmed (${reason})`)
      return outcomeUnknown(reason)
    }
    const { kind } = error.failure
    if (kind === 'too-large') {
      const message =
        'The change exceeds the request limits of etcd. Start etcd with --max-request-bytes 5242880 and at least the default --max-txn-ops'
      return new StorageError('P2P_STORAGE_VALUE_TOO_LARGE', message)
    }
    if (kind === 'busy') return new StorageError('P2P_STORAGE_OVERLOADED', 'etcd is overloaded. Retry shortly')
    return new StorageError('P2P_CLUSTER_NO_LEADER', `Nothing was changed: ${reason}`)
  }
}
