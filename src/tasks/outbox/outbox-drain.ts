import { SerialQueue } from '../../base/async/serial-queue.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ProjectScope } from '../../base/services/scope.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { OutboxRow, OutboxTable } from './outbox-table.ts'

/** The pause between two reads is a quarter of the time since the outbox was last used, within these limits. */
const POLL_MS = { min: 5, max: 1_000 }
/** A database without an outbox is checked this often, because an import may bring one. The node keeps no connection to it. */
const UNUSED_POLL_MS = 60_000
/** A failure is logged after this time, which covers a start or a failover. */
const PROBLEM_AFTER_MS = 30_000

export interface OutboxDrainNeeds {
  clock: Clock
  log: Logger
  open(): Promise<OutboxTable>
  /** Returns the project's latest scope, and whether it needs the outbox before its first use. */
  planned(): { scope: ProjectScope; isNeeded: boolean }
  forward(table: OutboxTable, rows: readonly OutboxRow[]): Promise<void>
}

interface Connected {
  table: OutboxTable
  exists: boolean
  /** The scope that the SQL function was last checked against. */
  installed?: ProjectScope
}

/** Empties the outbox of one database whose primary is on this node. It polls, because `NOTIFY` would serialise the app's commits. */
export class OutboxDrain {
  readonly #needs: OutboxDrainNeeds
  readonly #connecting = new SerialQueue()
  #connected: Connected | undefined
  #timer: Timer | undefined
  #dueMs = Infinity
  #usedMs = -Infinity
  #isDraining = false
  #isStopped = false
  /** Whether the last pass found no outbox, and none was expected. */
  #isUnused = false
  /** Settled by the next pass that begins. */
  #flushed: PromiseWithResolvers<void> | undefined
  #failing: { sinceMs: number; isLogged: boolean } | undefined

  constructor(needs: OutboxDrainNeeds) {
    this.#needs = needs
  }

  /** Reads the outbox soon. */
  wake(): void {
    this.#schedule(0)
  }

  /** Prepares for a transaction's row. @returns false if `identity` is that of another database */
  async expect(identity: string): Promise<boolean> {
    this.#usedMs = this.#needs.clock.nowMs()
    const { table } = await this.#connect(identity)
    // This fails if the server has restarted, which gives it a new identity.
    if (table.identity !== identity) await table.exists()

    this.#schedule(POLL_MS.min)
    return table.identity === identity
  }

  /** Resolves once everything that has been committed so far is in the project's queue. */
  flush(): Promise<void> {
    if (this.#isStopped) return Promise.reject(stoppedError())

    this.#flushed ??= Promise.withResolvers()
    this.#schedule(0)
    return this.#flushed.promise
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#flushed?.reject(stoppedError())
    this.#disconnect()
  }

  #schedule(delayMs: number): void {
    const { clock } = this.#needs
    const dueMs = clock.nowMs() + delayMs
    if (this.#isDraining || this.#isStopped || dueMs >= this.#dueMs) return

    this.#timer?.cancel()
    this.#dueMs = dueMs
    this.#timer = clock.after(delayMs, () => void this.#drain())
  }

  /** Never rejects. */
  async #drain(): Promise<void> {
    const flushed = this.#flushed
    this.#flushed = undefined
    this.#isDraining = true
    this.#dueMs = Infinity

    try {
      await this.#forwardAll()
      this.#failing = undefined
      flushed?.resolve()
    } catch (error) {
      // The next connection finds out whether the app has dropped the table.
      this.#disconnect()
      this.#noteFailure(error)
      flushed?.reject(error)
    }

    this.#isDraining = false
    this.#schedule(this.#nextPauseMs())
  }

  async #forwardAll(): Promise<void> {
    const { table, exists } = await this.#connect()
    for (let hasMore = exists; hasMore; ) {
      const batch = await table.read()
      hasMore = batch.hasMore
      if (batch.rows.length === 0) break

      await this.#needs.forward(table, batch.rows)
      this.#usedMs = this.#needs.clock.nowMs()
    }

    const isIdle = this.#pollMs() === POLL_MS.max
    if (isIdle && (!exists || (await table.isInTheWay()))) this.#disconnect()
    this.#isUnused = isIdle && !exists
  }

  #nextPauseMs(): number {
    if (this.#flushed) return 0
    if (this.#failing) return POLL_MS.max

    const isUnused = this.#isUnused && this.#pollMs() === POLL_MS.max && !this.#needs.planned().isNeeded
    return isUnused ? UNUSED_POLL_MS : this.#pollMs()
  }

  #pollMs(): number {
    const idleMs = this.#needs.clock.nowMs() - this.#usedMs
    return Math.min(POLL_MS.max, Math.max(POLL_MS.min, idleMs / 4))
  }

  /** @param expected the outbox is created if this is the database's identity */
  #connect(expected?: string): Promise<Connected> {
    return this.#connecting.run(async () => {
      const connected = this.#connected ?? (await this.#open())
      const { scope, isNeeded } = this.#needs.planned()
      const isWanted = connected.exists || isNeeded || connected.table.identity === expected
      if (!isWanted || connected.installed === scope) return connected

      await connected.table.install(scope)
      connected.exists = true
      connected.installed = scope
      return connected
    })
  }

  async #open(): Promise<Connected> {
    const table = await this.#needs.open()
    const connected = { table, exists: false }
    this.#connected = connected
    void table.closed.then(() => this.#connected === connected && this.#disconnect())

    try {
      if (this.#isStopped) throw stoppedError()
      connected.exists = await table.exists()
      return connected
    } catch (error) {
      this.#disconnect()
      throw error
    }
  }

  #disconnect(): void {
    this.#connected?.table.close()
    this.#connected = undefined
  }

  #noteFailure(error: unknown): void {
    const { clock, log } = this.#needs
    const failing = (this.#failing ??= { sinceMs: clock.nowMs(), isLogged: false })
    if (this.#isStopped || failing.isLogged || clock.nowMs() - failing.sinceMs < PROBLEM_AFTER_MS) return

    failing.isLogged = true
    log.warning('Failed to queue the tasks of committed transactions; will retry', { reason: messageOf(error) })
  }
}

function stoppedError(): Error {
  return new Error('this node no longer has its primary')
}
