import { backoffMs, type BackoffLimits } from '../base/async/backoff.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import { messageOf, StorageError } from '../base/errors.ts'
import { cutReason } from '../base/text/cut-text.ts'
import { delay, untilAborted } from '../base/time.ts'
import { TaskQueue, type TaskQueueNeeds } from './task-queue.ts'
import type { TaskStore } from './task-store.ts'

const REOPEN: BackoffLimits = { minMs: 100, maxMs: 1_000 }
/** A failure to open the store is reported after this time, which covers a start or a failover. */
const PROBLEM_AFTER_MS = 30_000
/** Time to record the tasks that have just succeeded, before the connections are cut. */
const STOP_MS_MAX = 2_000
/** One node runs the tasks of a whole project, so it may run more at once than it does from its own disk. */
const LIMITS = { runningMax: 256, runningOfMethodMax: 64 } as const

/** A store that ends when a connection to its server does. `closed` then resolves with the reason. */
export type DatabaseStore = TaskStore & { readonly closed: Promise<string> }

export interface DatabaseQueueNeeds extends Omit<TaskQueueNeeds, 'store'> {
  open(signal: AbortSignal): Promise<DatabaseStore>
}

/**
 * Runs the tasks in a database whose primary is on this node. After any interruption it starts afresh, because the server may have been restored:
 * a task that had succeeded in the old data must not be deleted from the new.
 */
export class DatabaseQueue {
  readonly service: string
  readonly #needs: DatabaseQueueNeeds
  readonly #identity: NodeIdentity
  readonly #stopping = new AbortController()
  readonly #ended: Promise<void>
  #queue: TaskQueue | undefined
  #reason = 'its tasks are being opened'
  #closedSinceMs: number

  constructor(needs: DatabaseQueueNeeds, { identity, service }: { identity: NodeIdentity; service: string }) {
    this.service = service
    this.#needs = needs
    this.#identity = identity
    this.#closedSinceMs = needs.clock.nowMs()
    this.#ended = this.#keepOpen()
  }

  /** Undefined while the database cannot be used. */
  get queue(): TaskQueue | undefined {
    return this.#queue
  }

  /** Says why the database has been unusable for a while. */
  get problem(): string | undefined {
    const isLasting = !this.#queue && this.#needs.clock.nowMs() - this.#closedSinceMs >= PROBLEM_AFTER_MS
    return isLasting ? this.#reason : undefined
  }

  /** @throws {StorageError} P2P_STORAGE_UNAVAILABLE */
  require(): TaskQueue {
    if (this.#queue) return this.#queue
    throw new StorageError('P2P_STORAGE_UNAVAILABLE', this.#reason, { service: this.service })
  }

  stop(): Promise<void> {
    this.#stopping.abort()
    return this.#ended
  }

  /** Never rejects. */
  async #keepOpen(): Promise<void> {
    const { clock } = this.#needs
    const { signal } = this.#stopping
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        await this.#runUntilClosed(await this.#needs.open(signal))
        failures = 1
      } catch (error) {
        this.#reason = cutReason(messageOf(error))
      }
      await delay(clock, backoffMs(REOPEN, failures), signal).catch(() => {})
    }
  }

  async #runUntilClosed(store: DatabaseStore): Promise<void> {
    const { clock, log } = this.#needs
    const { service } = this
    const queue = new TaskQueue({ ...this.#needs, store }, { identity: this.#identity, name: service, ...LIMITS })
    await queue.start()
    this.#queue = queue
    log.info('Running the tasks in a database', { database: service })

    this.#reason = await untilAborted(store.closed, this.#stopping.signal).catch(
      () => 'this node no longer runs its tasks',
    )
    this.#queue = undefined
    this.#closedSinceMs = clock.nowMs()
    log.info('Stopped running the tasks in a database', { database: service, reason: this.#reason })

    const limit = clock.after(STOP_MS_MAX, () => void store.close())
    await queue.stop()
    limit.cancel()
  }
}
