/* Garage copies the objects by itself. This has it begin at once, and finds out when it has finished, which its health does not say. */
import { z } from 'zod'
import type { Clock } from '../../base/time.ts'
import { GARAGE_RPC_TIMEOUT_MS } from './bucket-spec.ts'
import type { GarageAdmin } from './garage-admin.ts'

/** Garage fetches a block two timeouts after it has learnt of it. */
const BLOCK_DELAY_MS = 2 * GARAGE_RPC_TIMEOUT_MS + 1_000
/** A worker is also idle for a moment between two runs. */
const IDLE_POLLS = 2
/** With the defaults, a copy takes six times as long. */
const RESYNC_SETTINGS = { 'resync-tranquility': '0', 'resync-worker-count': '4' }
/** Since Garage 2.5, a block waits in the memory of the second kind of worker before it enters the queue of the first. */
const RESYNC_WORKERS = /^Block resync (worker|queue deferred worker)/
const REPAIR_WORKER = 'Block repair worker'

const WORKERS = z.array(
  z.object({
    name: z.string(),
    state: z.unknown(),
    queueLength: z.int().nullish(),
    persistentErrors: z.int().nullish(),
  }),
)
const BLOCK_ERRORS = z.array(z.object({ blockHash: z.string(), refcount: z.int() }))

/** Sends a server's index to each server that has connected. Garage would do that only every ten minutes. */
export class IndexSender {
  readonly #admin: GarageAdmin
  #sentTo: readonly string[] = []
  #run: { to: readonly string[]; idlePolls: number } | undefined

  constructor(admin: GarageAdmin) {
    this.#admin = admin
  }

  get sentTo(): readonly string[] {
    return this.#sentTo
  }

  /** A new copy has only what the connected servers have sent it, so they need nothing back. */
  skip(connected: readonly string[]): void {
    this.#sentTo = connected
  }

  /** @param connected the IDs of the servers that can receive it now @returns whether all of them have it */
  async step(connected: readonly string[]): Promise<boolean> {
    // A run succeeds without a server that has dropped out of it.
    this.#sentTo = this.#sentTo.filter((id) => connected.includes(id))
    if (this.#run?.to.join() !== connected.join()) this.#run = undefined
    if (this.#sentTo.length === connected.length) return true

    if (!this.#run) {
      // A run compares Merkle trees, so it misses what has not been entered into them yet.
      if (!(await this.#areIdle(/ Merkle$/))) return false
      await this.#admin.callOn('self', 'LaunchRepairOperation', z.unknown(), { repairType: 'tables' })
      this.#run = { to: connected, idlePolls: 0 }
      return false
    }

    this.#run.idlePolls = (await this.#areIdle(/ sync$/)) ? this.#run.idlePolls + 1 : 0
    if (this.#run.idlePolls < IDLE_POLLS) return false

    this.#sentTo = connected
    this.#run = undefined
    return true
  }

  async #areIdle(names: RegExp): Promise<boolean> {
    const workers = await workersNamed(this.#admin, names)
    return workers.every(({ queueLength }) => !queueLength)
  }
}

/** Follows a server that has just received the index, while it fetches the objects' contents. */
export class BlockFetcher {
  readonly #admin: GarageAdmin
  readonly #clock: Clock
  /** The number of repair workers that Garage lists once the one that this has launched has begun. */
  #repairs: number | undefined
  #allDueMs: number | undefined
  #emptyPolls = 0

  constructor(admin: GarageAdmin, clock: Clock) {
    this.#admin = admin
    this.#clock = clock
  }

  /**
   * @param sources the IDs of the connected servers with complete copies
   * @returns whether it has every block that they have
   * @throws {Error} if it has failed to fetch some
   */
  async step(sources: readonly string[]): Promise<boolean> {
    if (this.#allDueMs === undefined) {
      if (!(await this.#queueAll())) return false
      await this.#wakeWorkers()
      this.#allDueMs = this.#clock.nowMs() + BLOCK_DELAY_MS
    }

    const workers = await workersNamed(this.#admin, RESYNC_WORKERS)
    const isEmpty = workers.every(({ queueLength, persistentErrors }) => !queueLength && !persistentErrors)
    this.#emptyPolls = isEmpty ? this.#emptyPolls + 1 : 0
    if (isEmpty) return this.#emptyPolls >= IDLE_POLLS

    // The queue of a bucket in use is never empty, because uploads and deletions enter it too, to be checked later.
    if (this.#clock.nowMs() < this.#allDueMs || workers.some(({ state }) => state !== 'idle')) return false

    const missing = await this.#missingBlocks(sources)
    if (missing.size === 0) return true
    await this.#retryFailed()
    throw new Error(`it could not fetch ${missing.size} of the blocks`)
  }

  /**
   * Has Garage check every block that its index names, because it forgets those that were not in its queue yet when it last stopped.
   * @returns whether it has gone through the index
   */
  async #queueAll(): Promise<boolean> {
    const repairs = (await listWorkers(this.#admin)).filter(({ name }) => name === REPAIR_WORKER)
    if (this.#repairs === undefined) {
      await this.#admin.callOn('self', 'LaunchRepairOperation', z.unknown(), { repairType: 'blocks' })
      this.#repairs = repairs.length + 1
    }
    return repairs.length >= this.#repairs && repairs.every(({ state }) => state === 'done')
  }

  /** Setting a variable wakes them, even if its value stays the same. */
  async #wakeWorkers(): Promise<void> {
    for (const [variable, value] of Object.entries(RESYNC_SETTINGS))
      await this.#admin.callOn('self', 'SetWorkerVariable', z.unknown(), { variable, value })
  }

  /** Garage 2.5 clears the errors but lets its workers sleep, which looks as if they had finished. */
  async #retryFailed(): Promise<void> {
    const allDueMs = this.#allDueMs
    // If either call fails, the next step wakes them.
    this.#allDueMs = undefined
    await this.#admin.callOn('self', 'RetryBlockResync', z.unknown(), { all: true })
    await this.#wakeWorkers()
    this.#allDueMs = allDueMs
  }

  /** An interrupted upload can leave a block that no server has, which does not count. */
  async #missingBlocks(sources: readonly string[]): Promise<Set<string>> {
    const own = await this.#failedBlocks('self')
    let nowhere = own
    for (const source of sources) if (nowhere.size > 0) nowhere = nowhere.intersection(await this.#failedBlocks(source))
    return own.difference(nowhere)
  }

  async #failedBlocks(server: string): Promise<Set<string>> {
    const errors = await this.#admin.callOn(server, 'ListBlockErrors', BLOCK_ERRORS)
    return new Set(errors.flatMap(({ blockHash, refcount }) => (refcount > 0 ? blockHash : [])))
  }
}

function listWorkers(admin: GarageAdmin): Promise<z.infer<typeof WORKERS>> {
  return admin.callOn('self', 'ListWorkers', WORKERS, { busyOnly: false, errorOnly: false })
}

async function workersNamed(admin: GarageAdmin, names: RegExp): Promise<z.infer<typeof WORKERS>> {
  const workers = (await listWorkers(admin)).filter(({ name }) => names.test(name))
  if (workers.length === 0) throw new Error('this version of Garage does not report its progress. Use version 2')
  return workers
}
