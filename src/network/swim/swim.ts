import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeRecord } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { ActiveTime } from './active-time.ts'
import { AdaptiveInterval } from './adaptive-interval.ts'
import { Awareness } from './awareness.ts'
import { BroadcastQueue, retransmitLimit } from './broadcast-queue.ts'
import { type ClaimOutput, Claims } from './claims.ts'
import { Exchange, type ExchangeOutput } from './exchange.ts'
import { TimeoutBackoff } from './timeout-backoff.ts'
import { LIMITS } from './limits.ts'
import { type Claim, isGone, type MemberState, Members } from './members.ts'
import type { Message, RecordEnvelope, Rumour, SignedRecord } from './message.ts'
import type { SwimOutput } from './output.ts'
import { PeerChoice } from './peer-choice.ts'
import { Probe, type ProbeKind, type ProbeOutput } from './probe.ts'
import { LAN_PROFILE, type SwimProfile } from './profile.ts'
import type { ClaimHash } from './view-hash.ts'

/**
 * Delay before probing a member whose certificate was revoked. Most nodes learn within this time that the member is dead. Without the delay,
 * hundreds of nodes would dial it at once.
 */
const REVOKED_MS = 10_000
/** Delay before a new node's first exchange. It is short, because nodes that join together miss some of each other's rumours. */
const FIRST_EXCHANGE_MS = 1_500
/**
 * Maximum number of dead members to dial per interval. The same limit applies separately to departed members. The limit matters when this node
 * is cut off from hundreds of members.
 */
const REJOINS_MAX = 8
/** Maximum number of members that a leaving node notifies directly. */
const GOODBYES_MAX = 128

export type SwimInput =
  /** {@link Swim.nextDueMs} has been reached. */
  | { type: 'tick' }
  /** A decoded frame from a verified peer. */
  | { type: 'receive'; from: NodeId; messages: readonly Message[] }
  | { type: 'channel-open'; nodeId: NodeId; isDialled: boolean }
  /** The last channel to the peer closed. `isExpected` is true if this side closed the channel or both sides released it. */
  | { type: 'channel-closed'; nodeId: NodeId; isExpected: boolean }
  /** A dial failed. `isRefused` means that the machine is reachable but nothing is listening. */
  | { type: 'unreachable'; nodeId: NodeId; isRefused: boolean }
  /**
   * The member's certificate was revoked. Each node removes the member once it detects that the member is dead, and does not broadcast the
   * removal.
   */
  | { type: 'revoked'; nodeId: NodeId }
  /** This node's record changed. */
  | { type: 'publish'; signed: SignedRecord }
  | { type: 'leave' }

export interface SwimNeeds {
  random: Random
  /**
   * Verifies a gossip record. The result shares no memory with the frame. @returns undefined unless the record was signed by the node that it
   * describes
   */
  open: (envelope: RecordEnvelope) => SignedRecord | undefined
  /**
   * Returns how long the channel to a member has been silent, if that is known. Any received byte is a sign of life, because on a slow link an
   * ack can wait behind other data.
   */
  silentMs?: (nodeId: NodeId) => number | undefined
  /** Whether a record that was once verified has a revoked certificate by now. */
  isRevoked?: (record: NodeRecord) => boolean
}

export interface SwimOptions {
  signed: SignedRecord
  /** Must be higher than any incarnation used by an earlier process of this node. Wall time in milliseconds is sufficient. */
  incarnation: number
  intervalMsMin: number
  intervalMsMax: number
  profile?: SwimProfile
  /** Overrides {@link LIMITS.membersMax}. */
  membersMax?: number
}

/** A member that is known from the start of a simulation. */
export interface KnownMember {
  signed: SignedRecord
  incarnation: number
  /** The member's {@link claimHash} for the `alive` status. */
  hash: ClaimHash
}

/**
 * SWIM with Lifeguard's extensions as a state machine: time and inputs in, outputs out, no clock and no I/O.
 * @see Das, Gupta, Motivala: SWIM (2002); Dadgar, Phillips, Currey: Lifeguard (2017); hashicorp/memberlist state.go
 */
export class Swim {
  readonly #random: Random
  readonly #silentMs: SwimNeeds['silentMs']
  readonly #profile: SwimProfile
  readonly #selfId: NodeId
  readonly #members: Members
  readonly #choice: PeerChoice
  readonly #awareness: Awareness
  readonly #backoff = new TimeoutBackoff()
  readonly #queue = new BroadcastQueue(LIMITS.rumoursMax)
  readonly #claims: Claims
  readonly #exchange: Exchange
  readonly #probe: Probe
  readonly #interval: AdaptiveInterval
  readonly #time: ActiveTime
  /** When to probe each live member that has a revoked certificate. */
  readonly #revoked = new Map<NodeId, number>()
  #outputs: SwimOutput[] = []
  #nowMs: number
  #dueMs: number
  #probeMs: number
  #gossipMs = 0
  /** When the allowance for routine rumours is full again. */
  #refilledMs = 0
  #exchangeMs: number
  #rejoinMs: number
  #isLeaving = false
  #probesFailed = 0
  #exchanges = 0

  constructor(nowMs: number, needs: SwimNeeds, options: SwimOptions) {
    const profile = options.profile ?? LAN_PROFILE
    this.#random = needs.random
    this.#silentMs = needs.silentMs
    this.#profile = profile
    this.#members = new Members(needs.random, options.membersMax ?? LIMITS.membersMax)
    this.#awareness = new Awareness(profile.awarenessMax)
    this.#selfId = options.signed.record.nodeId
    this.#members.add(options.signed, { incarnation: options.incarnation, status: 'alive' })
    this.#choice = new PeerChoice(needs.random, this.#members, this.#selfId)
    const isConnected = (nodeId: NodeId): boolean => this.#choice.isConnected(nodeId)
    const shared = { ...needs, members: this.#members, queue: this.#queue, awareness: this.#awareness, profile }
    const heardMs = (member: MemberState): number => this.#lastHeardMs(member)
    this.#claims = new Claims(
      { ...shared, backoff: this.#backoff, isConnected, heardMs, emit: (output) => this.#onClaim(output) },
      this.#selfId,
    )
    this.#exchange = new Exchange(
      { ...shared, claims: this.#claims, emit: (output) => this.#onExchange(output) },
      this.#selfId,
    )
    this.#probe = new Probe(profile, this.#awareness, this.#backoff, (target, count) =>
      this.#choice.helpers(target, count),
    )
    this.#interval = new AdaptiveInterval(options.intervalMsMin, options.intervalMsMax)
    this.#time = new ActiveTime(nowMs)
    this.#nowMs = nowMs
    // Add jitter, so that nodes started together do not probe and exchange in lockstep.
    this.#probeMs = nowMs + profile.protocolPeriodMs * needs.random.float()
    this.#exchangeMs = nowMs + this.#jittered(Math.min(FIRST_EXCHANGE_MS, this.#interval.intervalMs))
    this.#rejoinMs = nowMs + this.#jittered(profile.rejoinIntervalMs)
    this.#dueMs = this.#probeMs
  }

  get self(): MemberState {
    return this.#members.get(this.#selfId) as MemberState
  }

  /** Returns all members in no particular order. */
  members(): IterableIterator<MemberState> {
    return this.#members.all()
  }

  get(nodeId: NodeId): MemberState | undefined {
    return this.#members.get(nodeId)
  }

  /** Identical on nodes with equal views. */
  get viewHash(): string {
    return this.#members.hash()
  }

  /** Number of members that are neither dead nor departed, including this node. */
  get living(): number {
    return this.#members.living
  }

  /** {@link TimeoutBackoff.timeoutFactor} */
  timeoutFactor(nodeId: NodeId): number {
    return this.#backoff.timeoutFactor(this.#nowMs, nodeId)
  }

  /** Notes when a member's status began. */
  noteSince(nodeId: NodeId, wallMs: number): void {
    this.#members.noteSince(nodeId, wallMs)
  }

  /** Adds members as alive, without announcing them. */
  introduce(members: Iterable<KnownMember>): void {
    for (const { signed, incarnation, hash } of members) {
      if (!this.#members.has(signed.record.nodeId)) this.#members.add(signed, { incarnation, status: 'alive' }, hash)
    }
  }

  /** Adds a member that was dead or departed before this node restarted. State already received from other nodes takes precedence. */
  recall(signed: SignedRecord, claim: Readonly<Claim>, sinceMs: number): void {
    const { nodeId } = signed.record
    const known = this.#members.get(nodeId)
    if (!known) this.#members.add(signed, claim)
    if (!known || isGone(known.status)) this.#members.noteSince(nodeId, sinceMs)
  }

  /** Removes a dead or departed member. It reappears if another node still has its record and the record verifies. */
  remove(nodeId: NodeId): void {
    const member = this.#members.get(nodeId)
    if (member && isGone(member.status) && nodeId !== this.#selfId) this.#members.remove(nodeId)
  }

  /** Monotonic time at which a `tick` is due. */
  get nextDueMs(): number {
    return this.#time.toMonotonic(this.#dueMs)
  }

  get stats() {
    return {
      rumoursQueued: this.#queue.size,
      rumoursDropped: this.#queue.dropped,
      healthScore: this.#awareness.score,
      suspects: this.#claims.suspects,
      probesFailed: this.#probesFailed,
      refutations: this.#claims.refutations,
      recordsRefused: this.#exchange.recordsRefused,
      stateExchanges: this.#exchanges,
      intervalMs: this.#interval.intervalMs,
      intervalReason: this.#interval.reason,
    }
  }

  /** Handles one input at the given monotonic time, along with any other work that is due by then. */
  step(nowMs: number, input: SwimInput): SwimOutput[] {
    const { activeMs, lateMs } = this.#time.advance(nowMs, this.#dueMs)
    this.#nowMs = activeMs
    if (lateMs > this.#profile.probeTimeoutMs) this.#awareness.applyDelta(1)
    if (this.#isLarge) this.#backoff.noteLag(activeMs, lateMs)
    this.#handle(input)
    this.#runDue()
    this.#dueMs = this.#computeDue()
    const outputs = this.#outputs
    this.#outputs = []
    return outputs
  }

  #handle(input: SwimInput): void {
    switch (input.type) {
      case 'tick':
        return
      case 'receive':
        this.#onFrame(input.from, input.messages)
        return
      case 'channel-open':
        this.#onChannelOpen(input.nodeId, input.isDialled)
        return
      case 'channel-closed':
        this.#onChannelClosed(input.nodeId, input.isExpected)
        return
      case 'unreachable':
        this.#onProbe(this.#probe.onUnreachable(this.#nowMs, input.nodeId, input.isRefused))
        return
      case 'revoked':
        this.#claims.expectNoWitness(input.nodeId)
        if (!this.#revoked.has(input.nodeId)) this.#revoked.set(input.nodeId, this.#nowMs + REVOKED_MS)
        return
      case 'publish':
        this.#claims.setRecord(this.#selfId, input.signed)
        return
      case 'leave':
        this.#leave()
    }
  }

  #onFrame(from: NodeId, messages: readonly Message[]): void {
    if (from === this.#selfId) return
    this.#members.heard(from, this.#nowMs)
    for (const message of messages) this.#onMessage(from, message)
  }

  #onMessage(from: NodeId, message: Message): void {
    const nowMs = this.#nowMs
    switch (message.type) {
      case 'ping':
        this.#sendWithRumours(from, { type: 'ack', seq: message.seq })
        return
      case 'ping-req':
        this.#onProbe(this.#probe.onPingReq(nowMs, from, message.seq, message.target))
        return
      case 'ack':
        this.#onProbe(this.#probe.onAck(from, message.seq))
        return
      case 'nack':
        this.#probe.onNack(from, message.seq)
        return
      case 'alive':
        this.#exchange.onAlive(nowMs, from, message)
        return
      case 'suspect':
        this.#claims.suspect(nowMs, message)
        return
      case 'dead':
        this.#claims.dead(nowMs, message)
        return
      case 'sync':
        this.#exchange.onSync(from, message)
        return
      case 'summary':
        this.#exchange.onSummary(from, message)
        return
      case 'digest':
        this.#exchange.onDigest(nowMs, from, message)
        return
      case 'pull':
        this.#exchange.onPull(from, message.nodeIds)
        return
      case 'record':
        this.#exchange.onRecord(nowMs, from, message)
    }
  }

  /** The dialling node starts a state exchange unless it knows that the peer is alive. This covers joins and long partitions. */
  #onChannelOpen(nodeId: NodeId, isDialled: boolean): void {
    this.#choice.channelOpened(nodeId)
    if (isDialled && this.#members.get(nodeId)?.status !== 'alive') this.#send(nodeId, [this.#exchange.opening()])
    this.#members.heard(nodeId, this.#nowMs)
  }

  /** Probes the peer immediately, because a closed channel may mean that its process died. */
  #onChannelClosed(nodeId: NodeId, isExpected: boolean): void {
    this.#choice.channelClosed(nodeId)
    if (!isExpected) this.#probeAgain(nodeId)
  }

  #probeAgain(nodeId: NodeId): void {
    const member = this.#members.get(nodeId)
    if (!member || isGone(member.status) || this.#isLeaving) return
    if (this.#probe.count('second-look') >= LIMITS.hintsMax) return
    this.#beginProbe(nodeId, 'second-look')
  }

  #probeRevoked(): void {
    for (const [nodeId, dueMs] of this.#revoked) {
      if (this.#nowMs < dueMs || this.#probe.count('second-look') >= LIMITS.hintsMax) return
      this.#revoked.delete(nodeId)
      this.#probeAgain(nodeId)
    }
  }

  #leave(): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    this.#claims.leave()
    const goodbye = this.#claims.claimAgainst(this.#selfId) as Rumour
    const { record, signed, incarnation, status } = this.self
    // The goodbye replaces the rumour of the last record, which says that the node's services are still running.
    const last: Message[] = record.isRestarting
      ? [{ type: 'record', incarnation, status, envelope: signed.envelope }]
      : []
    for (const nodeId of this.#choice.connectedPeers(GOODBYES_MAX)) {
      this.#outputs.push({ type: 'send', to: nodeId, messages: [...last, goodbye] })
    }
  }

  #runDue(): void {
    const nowMs = this.#nowMs
    this.#onProbe(this.#probe.due(nowMs))
    if (!this.#isLeaving) {
      this.#probeRevoked()
      this.#claims.due(nowMs)
      if (nowMs >= this.#probeMs) this.#probeNext()
      if (nowMs >= this.#exchangeMs) this.#exchangeWithOne()
      if (nowMs >= this.#rejoinMs) this.#rejoinSome()
    }
    if (nowMs >= this.#gossipDueMs()) this.#gossip()
  }

  #computeDue(): number {
    const probingMs = Math.min(this.#probe.nextDueMs, this.#gossipDueMs())
    if (this.#isLeaving) return probingMs
    return Math.min(probingMs, this.#claims.nextDueMs, this.#probeMs, this.#exchangeMs, this.#rejoinMs)
  }

  #probeNext(): void {
    this.#probeMs = this.#nowMs + this.#profile.protocolPeriodMs
    // Skip this probe if the previous one is still running. A node with a poor health score has longer probe timeouts, so it probes less
    // often.
    if (this.#probe.count('periodic') > 0) return
    const target = this.#choice.nextToProbe((nodeId) => this.#probe.isProbing(nodeId))
    if (target !== undefined) this.#beginProbe(target, 'periodic')
  }

  #beginProbe(target: NodeId, kind: ProbeKind): void {
    this.#onProbe(this.#probe.begin(this.#nowMs, target, kind, this.#choice.isConnected(target)))
  }

  #exchangeWithOne(): void {
    this.#exchangeMs = this.#nowMs + this.#jittered(this.#interval.onExchange())
    const [partner] = this.#choice.peers(1)
    if (partner === undefined) return
    this.#exchanges++
    this.#send(partner, [this.#exchange.opening()])
  }

  /** Dials some dead and departed members. The cluster as a whole retries them indefinitely, so that partitioned nodes always reconnect. */
  #rejoinSome(): void {
    const { rejoinIntervalMs, rejoinMult, leftRejoinDivisor } = this.#profile
    this.#rejoinMs = this.#nowMs + this.#jittered(rejoinIntervalMs)
    const shareOf = (members: number): number => (members * rejoinMult) / this.#members.living
    for (const [status, share] of [
      ['dead', shareOf(this.#members.count('dead'))],
      ['left', shareOf(this.#members.count('left') / leftRejoinDivisor)],
    ] as const) {
      // Round up or down at random, so that the number of dials is correct on average.
      const tries = Math.min(REJOINS_MAX, Math.floor(share + this.#random.float()))
      for (const { nodeId } of this.#members.pick(tries, (member) => member.status === status)) {
        this.#outputs.push({ type: 'connect', nodeId })
      }
    }
  }

  /** In a small cluster, rumours and false suspicions cost too little to overload anything. */
  get #isLarge(): boolean {
    return this.#members.living > this.#profile.routineFrames.membersMin
  }

  get #isLimited(): boolean {
    return this.#isLarge && !this.#queue.hasUrgent
  }

  #gossipDueMs(): number {
    if (this.#queue.size === 0) return Number.POSITIVE_INFINITY
    const { burst, intervalMs } = this.#profile.routineFrames
    return this.#isLimited ? Math.max(this.#gossipMs, this.#refilledMs - burst * intervalMs) : this.#gossipMs
  }

  #gossip(): void {
    const { gossipIntervalMs, gossipNodes, routineFrames } = this.#profile
    const costMs = this.#isLimited ? routineFrames.intervalMs : 0
    this.#gossipMs = this.#nowMs + gossipIntervalMs
    for (const nodeId of this.#choice.peers(gossipNodes)) {
      const rumours = this.#takeRumours()
      if (rumours.length === 0) return
      this.#send(nodeId, rumours)
      this.#refilledMs = Math.max(this.#refilledMs, this.#nowMs) + costMs
      if (costMs > 0 && this.#refilledMs - this.#nowMs > routineFrames.burst * costMs) return
    }
  }

  #onProbe(outputs: readonly ProbeOutput[]): void {
    for (const output of outputs) {
      if (output.type === 'send') this.#sendWithRumours(output.to, output.message)
      else if (output.type === 'unanswered') this.#onUnanswered(output)
      else if (output.isPathSilent) this.#onSilentPath(output)
    }
  }

  /** When the member last sent a gossip frame or any other data. */
  #lastHeardMs({ nodeId, heardMs }: MemberState): number {
    return Math.max(heardMs, this.#nowMs - (this.#silentMs?.(nodeId) ?? Number.POSITIVE_INFINITY))
  }

  #onUnanswered({ target, kind, isRefused }: Extract<ProbeOutput, { type: 'unanswered' }>): void {
    if (kind === 'last') return
    // Data is still arriving, so the ack is only late. Probe again, in case the member failed just after sending that data.
    if ((this.#silentMs?.(target) ?? Number.POSITIVE_INFINITY) < this.#profile.protocolPeriodMs) {
      this.#probeAgain(target)
      return
    }
    this.#probesFailed++
    this.#claims.accuse(this.#nowMs, target, isRefused)
  }

  /**
   * Handles a member that responds to indirect pings but not on its channel. If a second probe confirms this, the channel is closed and a new
   * dial tries all of the member's addresses.
   */
  #onSilentPath({ target, kind, startedMs }: Extract<ProbeOutput, { type: 'answered' }>): void {
    const member = this.#members.get(target)
    if (!member || !this.#choice.isConnected(target) || this.#lastHeardMs(member) >= startedMs) return
    if (kind === 'periodic') this.#probeAgain(target)
    else this.#outputs.push({ type: 'disconnect', nodeId: target }, { type: 'connect', nodeId: target })
  }

  #onClaim(output: ClaimOutput): void {
    switch (output.type) {
      case 'changed':
        this.#onChanged(output)
        return
      case 'second-look':
        if (this.#choice.shouldConfirm(output.nodeId, output.wanted)) this.#probeAgain(output.nodeId)
        return
      case 'last-probe':
        if (output.isPathSilent) this.#outputs.push({ type: 'disconnect', nodeId: output.nodeId })
        this.#beginProbe(output.nodeId, 'last')
        return
      case 'tell':
        this.#send(output.nodeId, [])
        return
      case 'gone':
        this.#probe.abandon(output.nodeId)
        // A leaving member finishes its in-flight calls and then closes the channel itself.
        if (output.nodeId !== this.#selfId && this.#members.get(output.nodeId)?.status !== 'left')
          this.#outputs.push({ type: 'disconnect', nodeId: output.nodeId })
    }
  }

  #onChanged(output: Extract<ClaimOutput, { type: 'changed' }>): void {
    if (output.previous === undefined) this.#choice.added(output.nodeId)
    if (output.previous === 'suspect' && this.#members.get(output.nodeId)?.status === 'alive')
      this.#backoff.noteRefutation(this.#nowMs, output.nodeId)
    if (this.#interval.onChange()) {
      this.#exchangeMs = Math.min(this.#exchangeMs, this.#nowMs + this.#jittered(this.#interval.intervalMs))
    }
    this.#outputs.push(output)
  }

  #onExchange(output: ExchangeOutput): void {
    if (output.type === 'reply') this.#send(output.to, output.messages)
    else this.#outputs.push(output)
  }

  /**
   * Sends messages. If this node considers the receiver suspect or dead, that claim is sent first, so that the receiver can refute it in the
   * response (Lifeguard's buddy system).
   */
  #send(to: NodeId, messages: Message[]): void {
    const claim = this.#claims.claimAgainst(to)
    const all = claim ? [claim, ...messages] : messages
    if (all.length > 0) this.#outputs.push({ type: 'send', to, messages: all })
  }

  #sendWithRumours(to: NodeId, message: Message): void {
    this.#send(to, [...this.#takeRumours(), message])
  }

  #takeRumours(): Rumour[] {
    return this.#queue.take(
      LIMITS.piggybackBytesMax,
      retransmitLimit(this.#profile.retransmitMult, this.#members.living),
    )
  }

  #jittered(timeMs: number): number {
    return timeMs * (0.9 + 0.2 * this.#random.float())
  }
}
