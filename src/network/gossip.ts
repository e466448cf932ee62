import type { Component } from '../base/component.ts'
import type { NodeSigner, NodeVerifier, RevocationList } from '../base/secrets/credentials.ts'
import type { NodeId, NodeRole } from '../base/cluster/identity.ts'
import type { InterfaceFact } from '../base/net/interface-fact.ts'
import { Listeners } from '../base/async/listeners.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Member, MemberEvent, Membership, MemberStatus, Seed } from '../base/cluster/member.ts'
import type { PeerChannel, PeerTarget, ReleasablePeers } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'
import { isBelowFloor, OLD_NODE_REMEDY, oldNodeCause } from '../base/version-floor.ts'
import { orderForPeer } from './addresses.ts'
import { compress, decompress } from './compression.ts'
import { CoordinatorChannels } from './coordinator-channels.ts'
import type { MethodPriority } from './fit-record.ts'
import { GossipSender } from './gossip-sender.ts'
import { openRecord } from './record.ts'
import { OwnRecord, type RecordPatch } from './own-record.ts'
import { SeedDialler } from './seed-dialler.ts'
import { releaseSpareChannels } from './spare-channels.ts'
import { decodeFrame, encodeFrames, type FrameFault } from './swim/codec.ts'
import { isGone, type MemberState } from './swim/members.ts'
import type { Message, RecordEnvelope, SignedRecord } from './swim/message.ts'
import type { SwimOutput } from './swim/output.ts'
import { type KnownMember, Swim, type SwimInput } from './swim/swim.ts'
import { claimHash } from './swim/view-hash.ts'

export interface GossipNeeds {
  peers: ReleasablePeers
  clock: Clock
  random: Random
  log: Logger
  signer: NodeSigner
  verifier: NodeVerifier
  /** Whether the path to an address drops only large packets. Never rejects. */
  losesLargePackets?: (address: string, signal: AbortSignal) => Promise<boolean>
  /** Closes the channel of a node below the version floor, and refuses that node until it restarts. */
  refuseProcess?: (channel: PeerChannel, reason: string) => void
  /** Dead or departed members whose certificate is revoked are removed from the member list. */
  revocations?: RevocationList
  /** Returns this machine's current network interfaces, which determine the order in which a peer's addresses are dialled. */
  interfaces: () => readonly InterfaceFact[]
  /**
   * Decides which methods to advertise if they do not all fit in this node's gossip record. By default, each service's first methods are
   * included.
   */
  methodPriority?: MethodPriority
  /** Returns a shared object for a verified gossip record, so that many nodes in one process do not each hold their own. */
  shared?: (opened: SignedRecord) => SignedRecord
}

export interface GossipOptions {
  nodeId: NodeId
  role: NodeRole
  /** Cluster ID. Pass a function if the ID is only known once the node has its certificate; `start` calls it. */
  cluster: string | (() => string)
  softwareVersion: string
  /** Initial content of this node's gossip record. `update` can change it at any time, even before `start`. */
  record: RecordPatch
  /** Coordinator addresses as `host:port`, from the `coordinator_addresses` config key. Pass a function to add addresses learnt at runtime. */
  seeds: readonly string[] | (() => readonly string[])
  /** Minimum and maximum time between state exchanges, from `gossip_interval_min` and `gossip_interval_max`. */
  intervalMsMin: number
  intervalMsMax: number
  /** `gossip_compression_enabled`: whether this node compresses outgoing frames. It always accepts both forms. */
  compressionEnabled: boolean
  /** Minimum body size at which a frame is compressed, from `gossip_compression_threshold`. */
  compressionThresholdBytes: number
  /** Maximum number of members, including dead and departed ones. Defaults to 4,096. */
  membersMax?: number
}

/** Cumulative counters since the node started, unless noted otherwise. */
export interface GossipStats {
  /** Frames and bytes transferred over the channels, measured after compression. */
  framesSent: number
  bytesSent: number
  framesReceived: number
  bytesReceived: number
  /** Bytes saved by compression. */
  bytesSaved: number
  /** Frames received and dropped, by reason. */
  dropped: Record<FrameFault | 'record', number>
  /** Frames not sent because a peer was unreachable or its queue full. */
  unsent: number
  /** Current number of rumours queued for broadcast. */
  rumoursQueued: number
  rumoursDropped: number
  /** Current Lifeguard local health score, from 0 (healthy) to 7. Each point adds one period to the probe timeout. */
  healthScore: number
  /** Current number of suspected members. */
  suspects: number
  probesFailed: number
  /** Number of times that this node refuted a claim about itself, such as a suspicion. */
  refutations: number
  stateExchanges: number
  /** Current interval between state exchanges, and the reason for its length. */
  intervalMs: number
  intervalReason: string
}

/** A member's last known state, for {@link Gossip.recall}. */
export type FormerMember = Pick<Member, 'status' | 'incarnation' | 'sinceMs'> & { envelope: RecordEnvelope }

const LEAVE_TIMEOUT_MS = 1_000

/** This node's view of, and participation in, cluster membership. It runs SWIM with the Lifeguard extensions (docs/internals/gossip.md). */
export class Gossip implements Membership, Component {
  readonly name = 'gossip'
  readonly #needs: GossipNeeds
  readonly #options: GossipOptions
  readonly #log: Logger
  readonly #own: OwnRecord
  readonly #outbox: GossipSender
  readonly #seeds: SeedDialler
  readonly #seedListeners = new Listeners()
  readonly #coordinators: CoordinatorChannels
  readonly #listeners = new Set<(event: MemberEvent) => void>()
  readonly #unsubscribe: (() => void)[] = []
  readonly #dropped: Record<FrameFault, number> = { malformed: 0, oversized: 0, version: 0, cluster: 0 }
  /** The members whose last known record is below the version floor. */
  readonly #belowFloor = new Set<NodeId>()
  #cluster = ''
  #swim: Swim | undefined
  #isRunning = false
  #tickTimer: Timer | undefined
  #tickMs = Number.POSITIVE_INFINITY
  #members: Member[] | undefined
  #onDrained: (() => void) | undefined
  #framesReceived = 0
  #bytesReceived = 0
  #bytesSaved = 0

  constructor(needs: GossipNeeds, options: GossipOptions) {
    this.#needs = needs
    this.#options = options
    this.#log = needs.log.child('Gossip')
    const publish = (signed: SignedRecord): void => this.#step({ type: 'publish', signed })
    this.#own = new OwnRecord({ ...needs, log: this.#log, publish }, options)
    this.#outbox = new GossipSender({
      peers: needs.peers,
      log: this.#log,
      targetOf: (nodeId) => this.targetOf(nodeId),
      onUnreachable: (nodeId, isRefused) => this.#step({ type: 'unreachable', nodeId, isRefused }),
    })
    this.#seeds = new SeedDialler(
      {
        ...needs,
        log: this.#log,
        isNeeded: () => !this.#knowsCoordinator(),
        isAnnounced: (address) => this.members().some(({ record }) => record.addresses.includes(address)),
        member: (nodeId) => this.get(nodeId),
        onChange: () => this.#seedListeners.emit(),
      },
      () => (typeof options.seeds === 'function' ? options.seeds() : options.seeds),
    )
    this.#coordinators = new CoordinatorChannels({
      ...needs,
      targetOf: (nodeId) => (this.#isOneOfSeveralCoordinators(nodeId) ? this.targetOf(nodeId) : undefined),
    })
  }

  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const { clock, random, peers, revocations } = this.#needs
    const { cluster, membersMax } = this.#options
    this.#cluster = typeof cluster === 'string' ? cluster : cluster()
    const signed = this.#own.start(this.#cluster)
    this.#swim = new Swim(
      clock.nowMs(),
      {
        random,
        open: (envelope) => this.#open(envelope),
        silentMs: (nodeId) => peers.get(nodeId)?.silentMs,
        isRevoked: (record) => this.#isRevoked({ record }),
      },
      {
        signed,
        // Using wall time makes the incarnation higher than any that this node used before it restarted. If the clock was set back, other
        // nodes report the old incarnation, and this node then raises its incarnation above that value.
        incarnation: Math.floor(clock.wallMs()),
        intervalMsMin: this.#options.intervalMsMin,
        intervalMsMax: this.#options.intervalMsMax,
        ...(membersMax !== undefined && { membersMax }),
      },
    )
    this.#swim.noteSince(this.#options.nodeId, clock.wallMs())
    this.#isRunning = true
    peers.handle('gossip', (channel, payload) => this.#onFrame(channel, payload))
    this.#unsubscribe.push(
      peers.onOpen((channel) => this.#onOpen(channel)),
      peers.onClose((channel) => this.#onClose(channel)),
      ...(revocations ? [revocations.onChange(() => this.#onRevoked())] : []),
    )
    // If a peer connected before gossip started, its state exchange was never handled, so start a new exchange from this side.
    for (const { peer } of peers.list()) this.#step({ type: 'channel-open', nodeId: peer.nodeId, isDialled: true })
    this.#arm()
    this.#seeds.check()
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    this.#tickTimer?.cancel()
    this.#own.stop()
    this.#onDrained?.()
    await Promise.all([this.#outbox.stop(), this.#seeds.stop(), this.#coordinators.stop()])
  }

  // ---- Membership ----

  self(): Member {
    const record = this.#own.current
    const state = this.#swim?.self
    if (!state) return { record, status: 'alive', incarnation: 0, sinceMs: this.#needs.clock.wallMs() }
    return { ...toMember(state), record }
  }

  members(): Member[] {
    if (!this.#swim) return [this.self()]
    this.#members ??= [...this.#swim.members()]
      .map((state) => (state.nodeId === this.#options.nodeId ? this.self() : toMember(state)))
      .sort((a, b) => (a.record.nodeId < b.record.nodeId ? -1 : 1))
    return [...this.#members]
  }

  get(nodeId: NodeId): Member | undefined {
    if (nodeId === this.#options.nodeId) return this.self()
    const state = this.#swim?.get(nodeId)
    return state && toMember(state)
  }

  onChange(listener: (event: MemberEvent) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  // ---- Gossip ----

  /**
   * Updates this node's record, signs it and announces it to the cluster. Rapid consecutive calls are coalesced. Services and addresses that
   * do not fit are omitted.
   * @throws {NetworkError} P2P_NETWORK_RECORD_INVALID if other nodes would reject the record, which is then left unchanged
   */
  update(patch: RecordPatch): void {
    if (!this.#own.update(patch)) return
    this.#members = undefined
    this.#own.announce()
  }

  /** Returns a member's addresses, best first, and the node ID that it must authenticate as. Undefined for an unknown member. */
  targetOf(nodeId: NodeId): PeerTarget | undefined {
    const record = this.#swim?.get(nodeId)?.record
    return (
      record && {
        nodeId,
        addresses: orderForPeer(this.#needs.interfaces(), this.#seeds.withSeeds(record)),
      }
    )
  }

  /** Returns the configured seed addresses that have been reached, each with the node that responded. */
  reachedSeeds(): Seed[] {
    return this.#seeds.reached()
  }

  /** Calls the listener when a reached seed is found to be out of date, or valid again. @returns a function that removes the listener */
  onSeedsChange(listener: () => void): () => void {
    return this.#seedListeners.add(listener)
  }

  /** Returns the member state to persist across a restart of this node. Undefined for an unknown member. */
  former(nodeId: NodeId): FormerMember | undefined {
    const state = this.#swim?.get(nodeId)
    if (!state) return undefined
    const { status, incarnation, sinceMs } = toMember(state)
    return { status, incarnation, sinceMs, envelope: state.signed.envelope }
  }

  /** Restores a member that was dead or had left before this node restarted. The member is skipped if its gossip record fails verification. */
  recall({ envelope, sinceMs, ...claim }: FormerMember & { status: 'dead' | 'left' }): void {
    const signed = this.#open(envelope)
    if (!signed || !this.#swim) return
    const { nodeId } = signed.record
    const previous = this.get(nodeId)?.status
    this.#swim.recall(signed, claim, sinceMs)
    this.#members = undefined
    this.#notify({ member: this.get(nodeId) as Member, previous })
  }

  /**
   * Announces that this node is leaving. Resolves once the announcement has been broadcast, or after one second. Nothing is announced
   * afterwards.
   */
  async leave(last?: RecordPatch): Promise<void> {
    if (!this.#isRunning) return
    this.#own.stop(last)
    const drained = new Promise<void>((resolve) => {
      this.#onDrained = resolve
    })
    const deadline = this.#needs.clock.after(LEAVE_TIMEOUT_MS, () => this.#onDrained?.())
    this.#step({ type: 'leave' })
    await drained
    deadline.cancel()
  }

  timeoutFactor(nodeId: NodeId): number {
    return this.#swim?.timeoutFactor(nodeId) ?? 1
  }

  stats(): GossipStats {
    const { recordsRefused, ...swim } = this.#swim?.stats ?? NO_STATS
    return {
      ...this.#outbox.counters,
      framesReceived: this.#framesReceived,
      bytesReceived: this.#bytesReceived,
      bytesSaved: this.#bytesSaved,
      dropped: { ...this.#dropped, record: recordsRefused },
      ...swim,
    }
  }

  /** Returns 16 hex digits that are identical on nodes with equal views. Suspicions are transient and are excluded. */
  viewHash(): string {
    return this.#swim?.viewHash ?? ''
  }

  /** Returns this node's member entry, for adding to other nodes' views. */
  acquaintance(): KnownMember {
    const { signed, incarnation, nodeId, record } = (this.#swim as Swim).self
    return { signed, incarnation, hash: claimHash(nodeId, { incarnation, status: 'alive' }, record.recordVersion) }
  }

  /** Adds members as alive, without announcing them, so that a simulation can start with a large cluster already running. */
  introduce(members: Iterable<KnownMember>): void {
    this.#swim?.introduce(members)
    this.#members = undefined
  }

  // ---- Channel events ----

  #onOpen(channel: PeerChannel): void {
    this.#step({ type: 'channel-open', nodeId: channel.peer.nodeId, isDialled: channel.dialled })
    if (this.#isRunning) releaseSpareChannels(this.#needs.peers, this.#needs.random, channel)
  }

  #onClose(channel: PeerChannel): void {
    const { nodeId } = channel.peer
    // The channel was replaced by another one.
    if (this.#needs.peers.get(nodeId)) return
    const isReleased = !channel.closed.aborted
    this.#step({ type: 'channel-closed', nodeId, isExpected: isReleased || this.#outbox.wasClosedLocally(channel) })
    this.#coordinators.check(nodeId)
  }

  #onFrame(channel: PeerChannel, payload: Uint8Array): void {
    if (!this.#isRunning) return
    this.#framesReceived++
    this.#bytesReceived += payload.length
    const decoded = decodeFrame(this.#cluster, payload, decompress)
    if ('fault' in decoded) {
      this.#dropped[decoded.fault]++
      return
    }
    this.#step({ type: 'receive', from: channel.peer.nodeId, messages: decoded.messages })
    this.#refuseIfBelowFloor(channel, decoded.messages)
  }

  /**
   * Only a node's record tells its release. The known one may be from before the node was updated, so the peer is asked for its own, and refused
   * once it has sent an old one itself.
   */
  #refuseIfBelowFloor(channel: PeerChannel, messages: readonly Message[]): void {
    const { nodeId } = channel.peer
    const known = this.#swim?.get(nodeId)?.record
    if (!known || !isBelowFloor(known.softwareVersion) || channel.closed.aborted) return

    const records = messages.flatMap((message) => (message.type === 'record' && this.#open(message.envelope)) || [])
    const version = records.find(({ record }) => record.nodeId === nodeId)?.record.softwareVersion
    if (version === undefined) this.#outbox.send(nodeId, this.#encode([{ type: 'pull', nodeIds: [nodeId] }]))
    else if (isBelowFloor(version)) {
      const reason = `${oldNodeCause(nodeId, version)}. ${OLD_NODE_REMEDY}`
      this.#log.warning(reason, { node: nodeId })
      this.#needs.refuseProcess?.(channel, reason)
    }
  }

  #open(envelope: RecordEnvelope): SignedRecord | undefined {
    const { verifier, shared = (opened) => opened } = this.#needs
    const opened = openRecord(envelope, verifier, this.#cluster)
    return opened && shared(opened)
  }

  // ---- The state machine ----

  #step(input: SwimInput): void {
    if (!this.#isRunning || !this.#swim) return
    for (const output of this.#swim.step(this.#needs.clock.nowMs(), input)) this.#perform(output)
    this.#arm()
    if (this.#swim.self.status === 'left' && this.#isDrained(this.#swim)) this.#onDrained?.()
  }

  #perform(output: SwimOutput): void {
    switch (output.type) {
      case 'send':
        this.#outbox.send(output.to, this.#encode(output.messages))
        return
      case 'connect':
        this.#outbox.send(output.nodeId, [])
        return
      case 'disconnect':
        this.#outbox.disconnect(output.nodeId)
        return
      case 'changed':
        this.#onChanged(output)
        return
      case 'outranked':
        this.#own.outrank(output.recordVersion)
    }
  }

  #arm(): void {
    if (!this.#isRunning || !this.#swim) return
    const dueMs = this.#swim.nextDueMs
    // An early tick would be harmless, but would wake an idle node for the timeout of every probe that was answered.
    if (this.#tickTimer && this.#tickMs === dueMs) return
    this.#tickTimer?.cancel()
    this.#tickMs = dueMs
    this.#tickTimer = this.#needs.clock.after(Math.max(0, dueMs - this.#needs.clock.nowMs()), () => {
      this.#tickTimer = undefined
      this.#step({ type: 'tick' })
    })
  }

  #encode(messages: readonly Message[]): Uint8Array[] {
    const { compressionEnabled, compressionThresholdBytes } = this.#options
    return encodeFrames(this.#cluster, messages, (body) => {
      if (!compressionEnabled || body.length < compressionThresholdBytes) return undefined
      const compressed = compress(body)
      if (compressed) this.#bytesSaved += body.length - compressed.length
      return compressed
    })
  }

  /** Whether every queued rumour has been broadcast, or no other member remains. */
  #isDrained(swim: Swim): boolean {
    return swim.stats.rumoursQueued === 0 || swim.living === 0
  }

  // ---- Listeners ----

  #onChanged(change: Extract<SwimOutput, { type: 'changed' }>): void {
    const { nodeId } = change
    const previous = change.previous && statusOf(change.previous, this.#belowFloor.delete(nodeId))
    const state = this.#swim?.get(nodeId)
    // A new member may also have evicted another.
    if (!state || previous === undefined) this.#members = undefined
    if (!state) return
    if (isBelowFloor(state.record.softwareVersion)) this.#belowFloor.add(nodeId)
    if (toMember(state).status !== previous) this.#swim?.noteSince(nodeId, this.#needs.clock.wallMs())
    const member = this.get(nodeId) as Member
    this.#replaceListed(member)
    this.#logChange(member, previous)
    this.#notify({ member, previous })
    this.#removeIfRevoked(member)
    if (member.record.role !== 'coordinator' && nodeId !== this.#options.nodeId) return
    this.#seeds.check()
    this.#coordinators.check(nodeId)
  }

  /** Most changes affect a known member, and need not rebuild and sort the list. */
  #replaceListed(member: Member): void {
    const index = this.#members?.findIndex(({ record }) => record.nodeId === member.record.nodeId) ?? -1
    if (this.#members && index >= 0) this.#members[index] = member
    else this.#members = undefined
  }

  #notify(event: MemberEvent): void {
    for (const listener of this.#listeners) {
      try {
        listener(event)
      } catch (error) {
        this.#log.error('Membership listener failed', { error })
      }
    }
  }

  #onRevoked(): void {
    for (const member of this.members()) {
      if (isGone(member.status)) this.#removeIfRevoked(member)
      else if (this.#isRevoked(member)) this.#step({ type: 'revoked', nodeId: member.record.nodeId })
    }
  }

  #removeIfRevoked(member: Member): void {
    const { nodeId } = member.record
    if (!isGone(member.status) || !this.#isRevoked(member)) return
    this.#swim?.remove(nodeId)
    this.#members = undefined
    this.#log.info('Revoked node removed from membership', { node: nodeId })
    this.#notify({ member, previous: member.status, isRemoved: true })
  }

  #isRevoked({ record: { nodeId, certificateSerial } }: Pick<Member, 'record'>): boolean {
    return nodeId !== this.#options.nodeId && this.#needs.revocations?.isRevoked(certificateSerial) === true
  }

  #logChange({ record, status, incarnation }: Member, previous: MemberEvent['previous']): void {
    if (status === previous || isBelowFloor(record.softwareVersion)) return
    const fields = { node: record.nodeId, role: record.role, status, previous, incarnation }
    // If every worker logged every other worker, a cluster of n nodes would send n * n lines as it starts, and again when it is overloaded.
    const routine = record.role === 'worker' && this.#own.current.role === 'worker' ? 'debug' : 'info'
    if (status === 'dead') this.#log.warning('Member is dead', fields)
    else if (status === 'suspect') this.#log[routine]('Member is suspect', fields)
    else if (status === 'left') this.#log.info('Member left', fields)
    else if (previous === undefined) this.#log[routine]('Member discovered', fields)
    else this.#log[previous === 'suspect' ? routine : 'info']('Member is alive again', fields)
  }

  #isOneOfSeveralCoordinators(nodeId: NodeId): boolean {
    const member = nodeId === this.#options.nodeId ? undefined : this.#swim?.get(nodeId)
    return member?.record.term !== undefined && !isGone(member.status)
  }

  #knowsCoordinator(): boolean {
    // A single coordinator has no other coordinator to find, although its config file may still name a former one.
    const { role, term } = this.#own.current
    if (role === 'coordinator' && term === undefined) return true
    for (const { nodeId, record, status } of this.#swim?.members() ?? []) {
      if (record.role === 'coordinator' && nodeId !== this.#options.nodeId && !isGone(status)) return true
    }
    return false
  }
}

function toMember({ record, status, incarnation, sinceMs }: MemberState): Member {
  return { record, status: statusOf(status, isBelowFloor(record.softwareVersion)), incarnation, sinceMs }
}

/** A node below the version floor counts as dead and gets no work, even while nodes of the previous release still vouch for it. */
function statusOf(status: MemberStatus, isTooOld: boolean): MemberStatus {
  return isTooOld && status !== 'left' ? 'dead' : status
}

const NO_STATS = {
  rumoursQueued: 0,
  rumoursDropped: 0,
  healthScore: 0,
  suspects: 0,
  probesFailed: 0,
  refutations: 0,
  recordsRefused: 0,
  stateExchanges: 0,
  intervalMs: 0,
  intervalReason: 'not started',
}
