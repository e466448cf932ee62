import type { ChangeEvent, ControlStore, Entry, Transaction, TransactionResult } from '../base/store/control-store.ts'
import { StorageError } from '../base/errors.ts'
import type { CommitQueue } from './commit-queue.ts'
import { compactedError } from './vault/change-history.ts'
import { checkedTransaction } from './vault/transaction-batch.ts'

/** The vault as a {@link ControlStore}. Throws P2P_STORAGE_CLOSED before {@link open} and after {@link close}. */
export class VaultStore implements ControlStore {
  readonly #path: string
  readonly #watchers = new Set<() => void>()
  #queue: CommitQueue | undefined

  constructor(path: string) {
    this.#path = path
  }

  get revision(): number {
    return this.#queue?.state.revision ?? 0
  }

  async get(key: string): Promise<Entry | undefined> {
    const entry = this.#open().state.get(key)
    return entry && cloneOf(entry)
  }

  async range(prefix: string, limit = Infinity): Promise<Entry[]> {
    const entries: Entry[] = []
    for (const entry of this.#open().state.range(prefix)) {
      if (entries.length >= limit) break
      entries.push(cloneOf(entry))
    }
    return entries
  }

  async transact(transaction: Transaction): Promise<TransactionResult> {
    const queue = this.#open()
    const checked = checkedTransaction(transaction)
    return queue.submit({ bytes: checked.bytes, decide: (stage) => stage.transact(checked.transaction) })
  }

  watch(
    prefix: string,
    { fromRevision = this.revision + 1, signal }: { fromRevision?: number; signal: AbortSignal },
  ): AsyncIterable<ChangeEvent> {
    return this.#follow(prefix, Math.max(1, fromRevision), signal)
  }

  /** Starts serving requests. */
  open(queue: CommitQueue): void {
    this.#queue = queue
  }

  /** Completes accepted requests, rejects new ones and stops all watches. */
  async close(): Promise<void> {
    const queue = this.#queue
    await queue?.close(this.#closed())
    this.#queue = undefined
    this.wake()
  }

  /** Wakes the watchers after a commit or on close. */
  wake(): void {
    for (const wake of this.#watchers) wake()
  }

  async *#follow(
    prefix: string,
    fromRevision: number,
    signal: AbortSignal,
  ): AsyncGenerator<ChangeEvent, void, undefined> {
    let revision = fromRevision
    while (!signal.aborted) {
      const { state, history, ended } = this.#open()
      if (revision <= history.forgottenRevision) throw compactedError(revision, history.forgottenRevision + 1)
      if (revision > state.revision) {
        if (ended) throw ended
        await this.#nextWake(signal)
        continue
      }
      for (const event of history.at(revision)) {
        if (signal.aborted) return
        if (keyOf(event).startsWith(prefix))
          yield event.type === 'put' ? { type: 'put', entry: cloneOf(event.entry) } : event
      }
      revision++
    }
  }

  #nextWake(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#watchers.delete(wake)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      this.#watchers.add(wake)
      signal.addEventListener('abort', wake, { once: true })
    })
  }

  #open(): CommitQueue {
    if (!this.#queue) throw this.#closed()
    return this.#queue
  }

  #closed(): StorageError {
    return new StorageError('P2P_STORAGE_CLOSED', `The vault ${this.#path} is not open`, { path: this.#path })
  }
}

/** Copies an entry, so that callers cannot modify the stored one. */
function cloneOf({ key, value, createRevision, revision, version }: Entry): Entry {
  return { key, value: new Uint8Array(value), createRevision, revision, version }
}

function keyOf(event: ChangeEvent): string {
  return event.type === 'put' ? event.entry.key : event.key
}
