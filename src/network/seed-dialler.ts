import { backoffMs } from '../base/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { NodeId } from '../base/identity.ts'
import type { NodeRecord, Seed } from '../base/member.ts'
import type { Peers } from '../base/peer.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'

/** The first delays are short, so that nodes that start together find each other quickly. */
const RETRY = { minMs: 500, maxMs: 10_000 }

export interface SeedDiallerNeeds {
  peers: Peers
  clock: Clock
  random: Random
  log: Logger
  /** Whether the seed addresses need to be dialled, which is the case while no other coordinator is known to be alive. */
  isNeeded: () => boolean
  /** Whether any member announces this address. */
  isAnnounced: (address: string) => boolean
}

/** Dials the configured and remembered coordinators while none is known to be alive, using capped exponential backoff with jitter. */
export class SeedDialler {
  readonly #needs: SeedDiallerNeeds
  readonly #seeds: () => readonly string[]
  readonly #stopped = new AbortController()
  /** The node that last responded at each seed address. */
  readonly #reached = new Map<string, NodeId>()
  #timer: Timer | undefined
  #dial: Promise<void> | undefined
  #failures = 0
  #hasWarned = false

  constructor(needs: SeedDiallerNeeds, seeds: () => readonly string[]) {
    this.#needs = needs
    this.#seeds = seeds
  }

  /** Returns the seeds that have been reached. */
  reached(): Seed[] {
    return [...this.#reached].map(([address, nodeId]) => ({ address, nodeId }))
  }

  /**
   * Adds the seeds to a member's announced addresses, because a coordinator behind NAT may announce only addresses that this node cannot reach.
   * Seeds that have reached the member come first. For a coordinator, seeds that belong to no known member come last.
   */
  withSeeds({ nodeId, role, addresses }: NodeRecord): string[] {
    const known = [...this.#reached.keys()].filter(
      (seed) => this.#reached.get(seed) === nodeId && !addresses.includes(seed),
    )
    const isUnclaimed = (seed: string): boolean => !this.#reached.has(seed) && !this.#needs.isAnnounced(seed)
    const untried = role === 'coordinator' ? this.#seeds().filter(isUnclaimed) : []
    return [...new Set([...known, ...addresses, ...untried])]
  }

  /** Call on startup and after every membership change. */
  check(): void {
    if (this.#seeds().length === 0 || this.#stopped.signal.aborted) return
    if (!this.#needs.isNeeded()) this.#reset()
    else if (!this.#timer && !this.#dial) this.#begin()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('Gossip has stopped.'))
    this.#timer?.cancel()
    await this.#dial
  }

  #reset(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#failures = 0
    if (this.#hasWarned) this.#needs.log.info('Reconnected to a coordinator')
    this.#hasWarned = false
  }

  #begin(): void {
    this.#dial = this.#dialAll().finally(() => {
      this.#dial = undefined
      if (this.#stopped.signal.aborted || !this.#needs.isNeeded()) return
      const { clock, random } = this.#needs
      this.#timer = clock.after(backoffMs(RETRY, ++this.#failures, random.float()), () => {
        this.#timer = undefined
        this.check()
      })
    })
  }

  /** Never rejects. */
  async #dialAll(): Promise<void> {
    const { peers, log } = this.#needs
    const seeds = [...new Set(this.#seeds())]
    for (const address of this.#reached.keys()) if (!seeds.includes(address)) this.#reached.delete(address)
    const dials = seeds.map(async (seed) => {
      const channel = await peers.open({ addresses: [seed] }, this.#stopped.signal)
      this.#reached.set(seed, channel.peer.nodeId)
    })
    const results = await Promise.allSettled(dials)
    const failures = results.filter((result) => result.status === 'rejected')
    if (failures.length < results.length || this.#hasWarned || this.#stopped.signal.aborted) return
    this.#hasWarned = true
    log.warning('No coordinator is reachable; retrying', {
      addresses: seeds,
      why: failures.map((failure) => messageOf(failure.reason)),
    })
  }
}
