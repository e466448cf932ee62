import { backoffMs } from '../base/async/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { InterfaceFact } from '../base/net/interface-fact.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import type { ChannelRegistry } from '../transport/index.ts'
import { betterAddresses } from './addresses.ts'
import { PeriodicDialler } from './periodic-dialler.ts'

export interface PathOptimiserNeeds {
  peers: Pick<ChannelRegistry, 'list' | 'move'>
  clock: Clock
  random: Random
  log: Logger
  /** This machine's current network interfaces. */
  interfaces: () => readonly InterfaceFact[]
  /** Returns the `host:port` addresses that a member currently advertises. */
  addressesOf: (nodeId: NodeId) => readonly string[]
}

/** Interval between checks of interfaces and advertised addresses. */
const CHECK_INTERVAL_MS = 5_000
/**
 * Backoff for retrying a path that failed. Typical causes are a firewall, an unplugged cable, or a remote LAN that uses the same subnet as the
 * local one.
 */
const RETRY = { minMs: 20_000, maxMs: 600_000 }
/** Maximum number of concurrent attempts. */
const ATTEMPTS_MAX = 8

interface Attempts {
  /** Addresses of both nodes at the time of the attempts. */
  conditions: string
  count: number
  dueMs: number
}

/**
 * Moves channels back to the best network path. For example, a channel that fell back to the VPN while a cable was unplugged returns to the
 * LAN. Only the node that dialled a channel moves it. A failing path is retried with backoff, or immediately if either node's addresses
 * change.
 */
export class PathOptimiser extends PeriodicDialler {
  readonly name = 'path optimiser'
  readonly #needs: PathOptimiserNeeds
  readonly #attempts = new Map<NodeId, Attempts>()

  constructor(needs: PathOptimiserNeeds) {
    super(needs.clock, CHECK_INTERVAL_MS)
    this.#needs = needs
  }

  protected check(): void {
    const { peers, interfaces, addressesOf } = this.#needs
    const own = interfaces()
    const ownAddresses = own.map(({ address }) => address).join()
    const channels = peers.list()
    for (const channel of channels.filter(({ dialled, relay }) => dialled && relay === undefined)) {
      const { nodeId } = channel.peer
      const better = betterAddresses(own, addressesOf(nodeId), channel.remoteAddress)
      const conditions = `${ownAddresses} ${better.join()}`
      if (better.length === 0) this.#attempts.delete(nodeId)
      else if (this.#isDue(nodeId, conditions)) this.#begin(channel, better, conditions)
    }
    const connected = new Set(channels.map(({ peer }) => peer.nodeId))
    for (const nodeId of this.#attempts.keys()) if (!connected.has(nodeId)) this.#attempts.delete(nodeId)
  }

  #isDue(nodeId: NodeId, conditions: string): boolean {
    if (this.dialCount >= ATTEMPTS_MAX) return false
    const attempts = this.#attempts.get(nodeId)
    return attempts?.conditions !== conditions || this.#needs.clock.nowMs() >= attempts.dueMs
  }

  #begin(channel: PeerChannel, better: readonly string[], conditions: string): void {
    const { clock, random } = this.#needs
    const { nodeId } = channel.peer
    const before = this.#attempts.get(nodeId)
    const count = before?.conditions === conditions ? before.count + 1 : 1
    const dueMs = clock.nowMs() + backoffMs(RETRY, count, random.float())
    this.#attempts.set(nodeId, { conditions, count, dueMs })
    this.inBackground((signal) => this.#move(channel, better, signal))
  }

  /** Never rejects. */
  async #move(channel: PeerChannel, better: readonly string[], signal: AbortSignal): Promise<void> {
    const { peers, log } = this.#needs
    const { nodeId } = channel.peer
    try {
      const { remoteAddress } = await peers.move(channel, better, signal)
      log.info('Channel moved to a better network path', {
        peer: nodeId,
        from: channel.remoteAddress,
        to: remoteAddress,
      })
    } catch (error) {
      if (signal.aborted) return
      log.debug('Failed to move the channel to a better network path', { peer: nodeId, why: messageOf(error) })
    }
  }
}
