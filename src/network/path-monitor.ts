import { backoffMs } from '../base/async/backoff.ts'
import { messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel, PeerTarget } from '../base/cluster/peer.ts'
import { PATH_STATES, PATHS_MAX, type PathState, type PeerPath } from '../base/cluster/peer-paths.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import type { ChannelRegistry } from '../transport/index.ts'
import type { Gossip } from './gossip.ts'
import { PeriodicDialler } from './periodic-dialler.ts'

export interface PathMonitorNeeds {
  peers: Pick<ChannelRegistry, 'get' | 'open' | 'move' | 'paths'>
  gossip: Pick<Gossip, 'self' | 'members' | 'targetOf' | 'update'>
  clock: Clock
  random: Random
  log: Logger
}

const CHECK_INTERVAL_MS = 2_000
/** Backoff for dialling a peer again after a failure. */
const RETRY = { minMs: 5_000, maxMs: 60_000 }
/** How long a successful test of the reverse direction stays valid. */
const CONFIRMED_MS = 600_000
/** Each test of the reverse direction costs a handshake, so the time between tests grows with the cluster, and their total rate does not. */
const TEST_MS_PER_MEMBER = 500
/** Maximum number of concurrent dials. */
const DIALS_MAX = 4
/** Every member receives each update of a gossip record, so the minimum time between updates grows with the cluster. */
const PUBLISH_MS_PER_MEMBER = 200

interface WatchedPath {
  readonly state: PathState
  /** The peer's channel, process and addresses. Results are discarded when these change. */
  readonly conditions: string
  failures: number
  dueMs: number
}

/**
 * Keeps dialling the live peers to which this node has no confirmed direct path. A relayed channel moves as soon as either end can dial the
 * other. The remaining failures are published in this node's gossip record.
 */
export class PathMonitor extends PeriodicDialler {
  readonly name = 'path monitor'
  readonly #needs: PathMonitorNeeds
  #watched = new Map<NodeId, WatchedPath>()
  #published: PeerPath[] = []
  #publishedMs = Number.NEGATIVE_INFINITY
  #testedMs = Number.NEGATIVE_INFINITY

  constructor(needs: PathMonitorNeeds) {
    super(needs.clock, CHECK_INTERVAL_MS)
    this.#needs = needs
  }

  protected check(): void {
    const { gossip, peers, clock } = this.#needs
    const self = gossip.self().record.nodeId
    const members = gossip.members()
    const before = this.#watched
    this.#watched = new Map()
    const paths: PeerPath[] = []
    for (const { record, status } of members) {
      const { nodeId } = record
      const channel = peers.get(nodeId)
      if (status !== 'alive' || nodeId === self) continue
      const state = this.#stateOf(nodeId, channel)
      if (!state) {
        // A large cluster keeps releasing idle channels. Reporting each of them would flood it with updates.
        const last = channel ? undefined : this.#published.find((path) => path.nodeId === nodeId && path.relay)
        if (last) paths.push(last)
        continue
      }
      const conditions = [state, channel?.remoteAddress, record.startedAtMs, record.addresses].join()
      const known = before.get(nodeId)
      const watched = known?.conditions === conditions ? known : { state, conditions, failures: 0, dueMs: 0 }
      this.#watched.set(nodeId, watched)
      if (channel?.relay !== undefined) paths.push({ nodeId, state, relay: channel.relay })
      else if (watched.failures > 0) paths.push({ nodeId, state })
    }
    this.#dialDue(clock.nowMs(), members.length)
    this.#publish(paths, members.length)
  }

  /** Returns the state that applies if the next dial fails, or undefined if no dial is needed. */
  #stateOf(nodeId: NodeId, channel: PeerChannel | undefined): PathState | undefined {
    if (!channel) return this.#needs.peers.paths.hasFailed(nodeId) ? 'unreachable' : undefined
    if (channel.relay !== undefined) return 'relayed'
    return channel.dialled ? undefined : 'inbound'
  }

  #dialDue(nowMs: number, memberCount: number): void {
    const due = [...this.#watched].filter(([, { dueMs }]) => dueMs <= nowMs).sort(([, a], [, b]) => a.dueMs - b.dueMs)
    // Half of all channels in a healthy cluster are inbound, so these tests are spread out.
    const mayTest = nowMs - this.#testedMs >= memberCount * TEST_MS_PER_MEMBER
    const firstInbound = due.find(([, { state, failures }]) => state === 'inbound' && (mayTest || failures > 0))
    if (firstInbound?.[1].failures === 0) this.#testedMs = nowMs
    const chosen = due.filter((entry) => entry[1].state !== 'inbound' || entry === firstInbound)
    for (const [nodeId, watched] of chosen.slice(0, DIALS_MAX - this.dialCount)) {
      this.inBackground((signal) => this.#dial(nodeId, watched, signal))
    }
  }

  /** Never rejects. */
  async #dial(nodeId: NodeId, watched: WatchedPath, signal: AbortSignal): Promise<void> {
    const { gossip, clock, random, log } = this.#needs
    watched.dueMs = Number.POSITIVE_INFINITY
    try {
      await this.#attempt(gossip.targetOf(nodeId) ?? { nodeId, addresses: [] }, nodeId, watched.state, signal)
      watched.failures = 0
      watched.dueMs = clock.nowMs() + (watched.state === 'inbound' ? CONFIRMED_MS : RETRY.minMs)
    } catch (error) {
      watched.dueMs = clock.nowMs() + backoffMs(RETRY, ++watched.failures, random.float())
      log.debug('Failed to dial peer', { peer: nodeId, path: watched.state, why: messageOf(error) })
    }
  }

  async #attempt(target: PeerTarget, nodeId: NodeId, state: PathState, signal: AbortSignal): Promise<void> {
    const { peers, log } = this.#needs
    const channel = peers.get(nodeId)
    if (!channel) await peers.open(target, signal)
    else if (state === 'inbound') (await peers.paths.direct(target, ['h2'], signal)).socket.destroy()
    else {
      const { relay, remoteAddress } = await peers.move(channel, target.addresses, signal)
      if (relay === undefined)
        log.info('Channel moved from a relay to a direct path', { peer: nodeId, to: remoteAddress })
    }
  }

  #publish(found: PeerPath[], memberCount: number): void {
    const { gossip, clock } = this.#needs
    const rank = ({ state }: PeerPath): number => PATH_STATES.indexOf(state as PathState)
    const paths = found.sort((a, b) => rank(a) - rank(b)).slice(0, PATHS_MAX)
    const isSame = JSON.stringify(paths) === JSON.stringify(this.#published)
    if (isSame || clock.nowMs() - this.#publishedMs < memberCount * PUBLISH_MS_PER_MEMBER) return
    this.#published = paths
    this.#publishedMs = clock.nowMs()
    try {
      gossip.update({ paths })
    } catch (error) {
      this.#needs.log.warning('Failed to publish the network paths of this node', { reason: messageOf(error) })
    }
  }
}
