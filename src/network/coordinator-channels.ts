import { backoffMs } from '../base/async/backoff.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Peers, PeerTarget } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import { type Clock, delay } from '../base/time.ts'

const RETRY = { minMs: 500, maxMs: 10_000 }

export interface CoordinatorChannelsNeeds {
  peers: Pick<Peers, 'get' | 'open'>
  clock: Clock
  random: Random
  /** Returns where to dial the member, or undefined if no channel to it is required. */
  targetOf: (nodeId: NodeId) => PeerTarget | undefined
}

/**
 * Keeps a channel open to each of several coordinators. Any of them may become the leader, and a leader cannot dial a node behind NAT. Probes
 * would open these channels too, but in a large cluster only after many minutes.
 */
export class CoordinatorChannels {
  readonly #needs: CoordinatorChannelsNeeds
  readonly #stopped = new AbortController()
  readonly #dialling = new Map<NodeId, Promise<void>>()

  constructor(needs: CoordinatorChannelsNeeds) {
    this.#needs = needs
  }

  /** Call when the member changes or its channel closes. */
  check(nodeId: NodeId): void {
    if (this.#dialling.has(nodeId) || !this.#missing(nodeId)) return
    this.#dialling.set(nodeId, this.#dial(nodeId))
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('Gossip has stopped.'))
    await Promise.all(this.#dialling.values())
  }

  #missing(nodeId: NodeId): PeerTarget | undefined {
    const { peers, targetOf } = this.#needs
    return this.#stopped.signal.aborted || peers.get(nodeId) ? undefined : targetOf(nodeId)
  }

  /** Waits before the first dial too, so that all nodes do not dial at once. Never rejects: the failure detector reports unreachable members. */
  async #dial(nodeId: NodeId): Promise<void> {
    const { peers, clock, random } = this.#needs
    const { signal } = this.#stopped
    for (let attempt = 1; ; attempt++) {
      await delay(clock, backoffMs(RETRY, attempt, random.float()), signal).catch(() => {})
      const target = this.#missing(nodeId)
      if (!target) break
      await peers.open(target, signal).catch(() => {})
    }
    this.#dialling.delete(nodeId)
  }
}
