/* Garage copies the objects by itself. This has it begin at once, and finds out when it has finished, which its health does not say. */
import { z } from 'zod'
import type { Clock } from '../../base/time.ts'
import { GARAGE_RPC_TIMEOUT_MS } from './bucket-spec.ts'
import { FailedBlocks } from './failed-blocks.ts'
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

/** Sends a server's index to each server that has connected. Garage would do that only every ten minutes. */
export class IndexSender {
  readonly #admin: GarageAdmin
  #sentTo: readonly string[] = []
  #run: { to: readonly string[]; idlePolls: number } | undefined
  /** The workers whose Merkle trees may lack what the server had when the receivers last changed. */
  #behind: { to: string; workers: Set<string> } | undefined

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
    if (this.#behind?.to !== connected.join()) this.#behind = undefined
    if (this.#sentTo.length === connected.length) return true

    if (!this.#run) {
      // A run compares Merkle trees, so it misses what has not been entered into them yet.
      if (!(await this.#haveTreesCaughtUp(connected))) return false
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

  /** In a bucket that takes uploads, the queues are seldom empty all at once. */
  async #haveTreesCaughtUp(connected: readonly string[]): Promise<boolean> {
    const workers = await workersNamed(this.#admin, / Merkle$/)
    const busy = new Set(workers.flatMap(({ name, queueLength }) => (queueLength ? name : [])))
    this.#behind = { to: connected.join(), workers: this.#behind?.workers.intersection(busy) ?? busy }
    return this.#behind.workers.size === 0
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
  readonly #failed: FailedBlocks
  readonly #own: BlockCheck
  readonly #ofSources = new Map<string, BlockCheck>()
  #emptyPolls = 0

  constructor(admin: GarageAdmin, clock: Clock) {
    this.#admin = admin
    this.#clock = clock
    this.#failed = new FailedBlocks(admin)
    this.#own = new BlockCheck(admin, clock, 'self')
  }

  /**
   * @param sources the IDs of the connected servers with complete copies
   * @returns whether it has every block of an object that they have
   * @throws {Error} if it has failed to fetch some
   */
  async step(sources: readonly string[]): Promise<boolean> {
    const progress = await this.#own.step()
    this.#emptyPolls = progress === 'empty' ? this.#emptyPolls + 1 : 0
    if (progress !== 'idle') return this.#emptyPolls >= IDLE_POLLS

    // An interrupted upload can leave entries for blocks that no server has. No object needs those.
    const { elsewhere } = await this.#failed.compare(sources)
    const { keys, isComplete } = await this.#failed.ownersOf(elsewhere)
    if (keys.size === 0) return isComplete

    // A source lists a block that it has lost only once it has looked for it.
    const isChecked = await this.#haveChecked(sources)
    if (!isChecked) return false

    await this.#own.retryFailed()
    throw new Error(`it could not fetch ${isComplete ? keys.size : elsewhere.size} of the blocks`)
  }

  /** @returns whether all of them had checked their blocks before this call */
  async #haveChecked(sources: readonly string[]): Promise<boolean> {
    const checks = sources.map((source) => {
      const check = this.#ofSources.get(source) ?? new BlockCheck(this.#admin, this.#clock, source)
      this.#ofSources.set(source, check)
      return check
    })

    const unfinished = checks.filter(({ hasFinished }) => !hasFinished)
    for (const check of unfinished) await check.step()
    return unfinished.length === 0
  }
}

/** Has a server look for every block that its index names, because it forgets those that were not in its queue yet when it last stopped. */
class BlockCheck {
  hasFinished = false
  readonly #admin: GarageAdmin
  readonly #clock: Clock
  readonly #server: string
  /** The number of repair workers that Garage lists once the one that this has launched has begun. */
  #repairs = 0
  #launchedMs = 0
  #allDueMs: number | undefined
  #mustWake = true

  /** @param server its ID, or `self` */
  constructor(admin: GarageAdmin, clock: Clock, server: string) {
    this.#admin = admin
    this.#clock = clock
    this.#server = server
  }

  /** @returns `empty` if nothing is queued or has failed, and `idle` if it has tried every block once */
  async step(): Promise<'busy' | 'empty' | 'idle'> {
    if (this.#allDueMs === undefined && !(await this.#queueAll())) return 'busy'
    if (this.#mustWake) await wakeResync(this.#admin, this.#server)
    this.#mustWake = false
    this.#allDueMs ??= this.#clock.nowMs() + BLOCK_DELAY_MS

    const workers = await workersNamed(this.#admin, RESYNC_WORKERS, this.#server)
    const isEmpty = workers.every(({ queueLength, persistentErrors }) => !queueLength && !persistentErrors)
    // The queue of a bucket in use is never empty, because uploads and deletions enter it too, to be checked later.
    const isIdle = this.#clock.nowMs() >= this.#allDueMs && workers.every(({ state }) => state === 'idle')
    this.hasFinished ||= isIdle

    if (isEmpty) return 'empty'
    return isIdle ? 'idle' : 'busy'
  }

  async retryFailed(): Promise<void> {
    // If a call fails, the next step wakes the workers.
    this.#mustWake = true
    await retryBlocks(this.#admin, { all: true })
    this.#mustWake = false
  }

  /** @returns whether it has gone through the index */
  async #queueAll(): Promise<boolean> {
    const repairs = (await listWorkers(this.#admin, this.#server)).filter(({ name }) => name === REPAIR_WORKER)
    // A server that has restarted no longer lists the repair.
    const isForgotten = repairs.length < this.#repairs && this.#clock.nowMs() > this.#launchedMs + BLOCK_DELAY_MS
    if (this.#repairs === 0 || isForgotten) {
      this.#launchedMs = this.#clock.nowMs()
      await this.#admin.callOn(this.#server, 'LaunchRepairOperation', z.unknown(), { repairType: 'blocks' })
      this.#repairs = repairs.length + 1
    }
    return repairs.length >= this.#repairs && repairs.every(({ state }) => state === 'done')
  }
}

/** Has this node's server try failed blocks again. Garage 2.5 clears the errors but lets its workers sleep, which looks as if they had finished. */
export async function retryBlocks(admin: GarageAdmin, which: { all: true } | { blockHashes: string[] }): Promise<void> {
  await admin.callOn('self', 'RetryBlockResync', z.unknown(), which)
  await wakeResync(admin, 'self')
}

/** Setting a variable wakes the workers, even if its value stays the same. */
async function wakeResync(admin: GarageAdmin, server: string): Promise<void> {
  for (const [variable, value] of Object.entries(RESYNC_SETTINGS))
    await admin.callOn(server, 'SetWorkerVariable', z.unknown(), { variable, value })
}

function listWorkers(admin: GarageAdmin, server: string): Promise<z.infer<typeof WORKERS>> {
  return admin.callOn(server, 'ListWorkers', WORKERS, { busyOnly: false, errorOnly: false })
}

async function workersNamed(admin: GarageAdmin, names: RegExp, server = 'self'): Promise<z.infer<typeof WORKERS>> {
  const workers = (await listWorkers(admin, server)).filter(({ name }) => names.test(name))
  if (workers.length === 0) throw new Error('this version of Garage does not report its progress. Use version 2')
  return workers
}
