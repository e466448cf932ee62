import { backoffMs } from '../base/async/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Member, NodeRecord, Seed } from '../base/cluster/member.ts'
import { MTU_REMEDY, MTU_SYMPTOM } from '../base/net/mtu-advice.ts'
import type { Peers } from '../base/cluster/peer.ts'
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
  member: (nodeId: NodeId) => Member | undefined
  /** Whether the path to an address drops only large packets. Never rejects. */
  losesLargePackets?: (address: string, signal: AbortSignal) => Promise<boolean>
  /** Called when {@link SeedDialler.reached} has changed without a change in membership. */
  onChange: () => void
}

/** Dials the configured and remembered coordinators while none is known to be alive, using capped exponential backoff with jitter. */
export class SeedDialler {
  readonly #needs: SeedDiallerNeeds
  readonly #seeds: () => readonly string[]
  readonly #stopped = new AbortController()
  /** The node that last responded at each seed address. */
  readonly #reached = new Map<string, NodeId>()
  /** For each reached seed, the process and interfaces that its node had when the seed was last checked. */
  readonly #checkedFor = new Map<string, string>()
  /** Reached seeds that failed their last check. */
  readonly #stale = new Set<string>()
  readonly #checks = new Set<Promise<void>>()
  #timer: Timer | undefined
  #dial: Promise<void> | undefined
  #failures = 0
  #hasWarned = false

  constructor(needs: SeedDiallerNeeds, seeds: () => readonly string[]) {
    this.#needs = needs
    this.#seeds = seeds
  }

  /** Returns the seeds that have been reached, except those that their node has since left. */
  reached(): Seed[] {
    return [...this.#reached].flatMap(([address, nodeId]) => (this.#stale.has(address) ? [] : { address, nodeId }))
  }

  /**
   * Adds the seeds to a member's announced addresses, because a coordinator behind NAT may announce only addresses that this node cannot reach.
   * Seeds that have reached the member come first. For a coordinator, seeds that belong to no known member come last.
   */
  withSeeds({ nodeId, role, addresses }: NodeRecord): string[] {
    const own = [...this.#reached.keys()].filter((seed) => this.#reached.get(seed) === nodeId)
    const known = own.filter((seed) => !addresses.includes(seed) && !this.#stale.has(seed))
    const isUnclaimed = (seed: string): boolean => !this.#reached.has(seed) && !this.#needs.isAnnounced(seed)
    const untried = role === 'coordinator' ? this.#seeds().filter(isUnclaimed) : []
    return [...new Set([...known, ...addresses, ...own, ...untried])]
  }

  /** Call on startup and after every membership change. */
  check(): void {
    if (this.#seeds().length === 0 || this.#stopped.signal.aborted) return
    for (const [seed, nodeId] of this.#reached) this.#recheck(seed, nodeId)
    if (!this.#needs.isNeeded()) this.#reset()
    else if (!this.#timer && !this.#dial) this.#begin()
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('Gossip has stopped.'))
    this.#timer?.cancel()
    await Promise.all([this.#dial, ...this.#checks])
  }

  /** Dials a seed again after its node has returned, restarted or changed its interfaces, because the node may no longer have that address. */
  #recheck(seed: string, nodeId: NodeId): void {
    const member = this.#needs.member(nodeId)
    if (member?.status !== 'alive') return
    const { record, sinceMs } = member
    const interfaces = record.addresses.filter((address) => !record.publicAddresses?.includes(address))
    const state = `${sinceMs} ${record.startedAtMs} ${interfaces.join()}`
    const before = this.#checkedFor.get(seed) ?? state
    this.#checkedFor.set(seed, state)
    if (interfaces.includes(seed)) this.#stale.delete(seed)
    if (state === before || interfaces.includes(seed)) return
    const check = this.#reach(seed)
      .catch(() => {
        if (this.#stopped.signal.aborted || this.#checkedFor.get(seed) !== state) return
        this.#stale.add(seed)
        this.#needs.onChange()
      })
      .finally(() => this.#checks.delete(check))
    this.#checks.add(check)
  }

  async #reach(seed: string): Promise<void> {
    const { nodeId } = (await this.#needs.peers.open({ addresses: [seed] }, this.#stopped.signal)).peer
    const wasWrong = this.#stale.delete(seed) || (this.#reached.get(seed) ?? nodeId) !== nodeId
    this.#reached.set(seed, nodeId)
    if (wasWrong) this.#needs.onChange()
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
    const { log } = this.#needs
    const seeds = [...new Set(this.#seeds())]
    for (const known of [this.#reached, this.#checkedFor, this.#stale]) {
      for (const address of known.keys()) if (!seeds.includes(address)) known.delete(address)
    }
    const results = await Promise.allSettled(seeds.map((seed) => this.#reach(seed)))
    const failures = results.filter((result) => result.status === 'rejected')
    if (failures.length < results.length || this.#hasWarned || this.#stopped.signal.aborted) return
    this.#hasWarned = true
    log.warning('No coordinator is reachable; retrying', {
      addresses: seeds,
      why: failures.map((failure) => messageOf(failure.reason)),
    })
    for (const seed of seeds) this.#checkMtu(seed)
  }

  #checkMtu(address: string): void {
    const { log, losesLargePackets } = this.#needs
    if (!losesLargePackets) return
    const check = losesLargePackets(address, this.#stopped.signal).then((isLossy) => {
      this.#checks.delete(check)
      if (isLossy) log.warning(`The coordinator is running: ${MTU_SYMPTOM}; ${MTU_REMEDY}`, { address })
    })
    this.#checks.add(check)
  }
}
