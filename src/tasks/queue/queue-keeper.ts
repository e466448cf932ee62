import { backoffMs, type BackoffLimits } from '../../base/async/backoff.ts'
import { codeOf, messageOf, StorageError } from '../../base/errors.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { delay } from '../../base/time.ts'
import type { TaskStore } from '../store/task-store.ts'
import { TaskQueue, type TaskQueueNeeds } from './task-queue.ts'

const REOPEN: BackoffLimits = { minMs: 100, maxMs: 1_000 }
/** A failure to open the store is reported after this time, which covers a start or a failover. */
const PROBLEM_AFTER_MS = 30_000
/** A queue that has been open for this long has recovered. */
const STABLE_MS = 5_000

export interface QueueKeeperNeeds extends Omit<TaskQueueNeeds, 'store'> {
  open(signal: AbortSignal): Promise<TaskStore>
  /** Resolves when the node is ready to run tasks. */
  started: Promise<void>
}

/** Keeps the queue of one store open. After any failure it starts afresh, because the store may have been restored. */
export class QueueKeeper {
  readonly #needs: QueueKeeperNeeds
  readonly #name: string
  readonly #stopping = new AbortController()
  readonly #firstTry = Promise.withResolvers<void>()
  readonly #ended: Promise<void>
  #queue: TaskQueue | undefined
  #failure: unknown = new Error('its tasks are being opened')
  #troubledSinceMs: number

  /** @param name that of the database, or of the node whose disk it is */
  constructor(needs: QueueKeeperNeeds, name: string) {
    this.#needs = needs
    this.#name = name
    this.#troubledSinceMs = needs.clock.nowMs()
    this.#ended = this.#keepOpen()
  }

  /** Undefined while the store cannot be used. */
  get queue(): TaskQueue | undefined {
    return this.#queue
  }

  /** Says why the store has been unusable for a while. */
  get problem(): string | undefined {
    const isLasting = !this.#queue && this.#needs.clock.nowMs() - this.#troubledSinceMs >= PROBLEM_AFTER_MS
    return isLasting ? cutReason(messageOf(this.#failure)) : undefined
  }

  /** Resolves when the store has been opened, or has failed to open, for the first time. */
  get tried(): Promise<void> {
    return this.#firstTry.promise
  }

  /** @throws {StorageError} P2P_STORAGE_UNAVAILABLE, P2P_STORAGE_FULL */
  require(): TaskQueue {
    if (this.#queue) return this.#queue

    const code = codeOf(this.#failure) === 'P2P_STORAGE_FULL' ? 'P2P_STORAGE_FULL' : 'P2P_STORAGE_UNAVAILABLE'
    throw new StorageError(code, cutReason(messageOf(this.#failure)))
  }

  stop(): Promise<void> {
    this.#stopping.abort(new Error('this node no longer runs its tasks'))
    this.#queue?.close(this.#stopping.signal.reason)
    return this.#ended
  }

  /** Never rejects. */
  async #keepOpen(): Promise<void> {
    const { clock, log } = this.#needs
    const { signal } = this.#stopping
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        const queue = await TaskQueue.open({ ...this.#needs, store: await this.#needs.open(signal) })
        const openedMs = clock.nowMs()
        const failure = await this.#runUntilClosed(queue)
        const wasStable = clock.nowMs() - openedMs >= STABLE_MS
        if (wasStable || failure.message !== messageOf(this.#failure))
          log[signal.aborted ? 'debug' : 'warning']('Stopped running the tasks of a store', {
            store: this.#name,
            reason: failure.message,
          })

        this.#failure = failure
        if (wasStable) {
          failures = 1
          this.#troubledSinceMs = clock.nowMs()
        }
      } catch (error) {
        this.#failure = error
      }
      this.#firstTry.resolve()
      await delay(clock, backoffMs(REOPEN, failures), signal).catch(() => {})
    }
  }

  async #runUntilClosed(queue: TaskQueue): Promise<StorageError> {
    const { signal } = this.#stopping
    if (signal.aborted) queue.close(signal.reason)
    else await this.#importEarlier(queue)

    this.#queue = queue
    this.#firstTry.resolve()
    if (signal.aborted) queue.close(signal.reason)
    void this.#needs.started.then(() => queue.start())

    const failure = await queue.closed
    this.#queue = undefined
    return failure
  }

  /** A task that is added twice is the same task, so this can be interrupted anywhere. Never rejects. */
  async #importEarlier(queue: TaskQueue): Promise<void> {
    let count = 0
    try {
      for (let batch = await queue.store.earlierTasks(); batch; batch = await queue.store.earlierTasks()) {
        this.#stopping.signal.throwIfAborted()
        await queue.add(batch.tasks)
        await batch.remove()
        count += batch.tasks.length
      }
    } catch (error) {
      queue.close(error)
    }
    if (count > 0) this.#needs.log.info('Converted the tasks of an earlier release', { store: this.#name, count })
  }
}
