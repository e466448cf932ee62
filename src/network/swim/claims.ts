import type { NodeId } from '../../base/cluster/identity.ts'
import type { Awareness } from './awareness.ts'
import type { BroadcastQueue } from './broadcast-queue.ts'
import { encodeMessage } from './codec.ts'
import { type Claim, isGone, type MemberState, type Members, outranks } from './members.ts'
import type { Alive, DeadMessage, DigestEntry, Rumour, SignedRecord, Suspect } from './message.ts'
import type { SwimOutput } from './output.ts'
import type { TimeoutBackoff } from './timeout-backoff.ts'
import type { SwimProfile } from './profile.ts'
import { isRoutine } from './routine-change.ts'
import { Suspicion, suspicionTimes } from './suspicion.ts'

export type ClaimOutput =
  | Extract<SwimOutput, { type: 'changed' }>
  /** Another node's probe failed, so about `wanted` members should probe the target too. */
  | { type: 'second-look'; nodeId: NodeId; wanted: number }
  /** Send one last direct ping before declaring the member dead. If `isPathSilent` is set, send it over a new channel. */
  | { type: 'last-probe'; nodeId: NodeId; isPathSilent: boolean }
  /** Send the claim to the member, so that it can refute it. */
  | { type: 'tell'; nodeId: NodeId }
  | { type: 'gone'; nodeId: NodeId }

export interface ClaimsNeeds {
  members: Members
  queue: BroadcastQueue
  awareness: Awareness
  backoff: TimeoutBackoff
  profile: SwimProfile
  isConnected: (nodeId: NodeId) => boolean
  /** Returns when anything last arrived from the member. */
  heardMs: (member: MemberState) => number
  emit: (output: ClaimOutput) => void
}

/**
 * Another node's claim is not enough to mark a member dead if this node has received a frame from that member, on an open channel, within this
 * many protocol periods.
 */
const IN_TOUCH_PERIODS = 3

/**
 * When one node suspects a member, about this many other members probe the suspect immediately, so that a real failure is confirmed quickly.
 * They are chosen at random, so the value is twice the number of confirmations needed for the shortest suspicion timeout.
 */
const CONFIRMING_PROBES = 8

/**
 * Handles claims that a member is alive, suspect, dead or has left. Tracks active suspicions, declares members dead when a suspicion times
 * out, and refutes claims about this node (SWIM section 4.2; memberlist aliveNode, suspectNode, deadNode).
 */
export class Claims {
  readonly #members: Members
  readonly #queue: BroadcastQueue
  readonly #awareness: Awareness
  readonly #backoff: TimeoutBackoff
  readonly #profile: SwimProfile
  readonly #isConnected: (nodeId: NodeId) => boolean
  readonly #lastHeardMs: (member: MemberState) => number
  readonly #emit: (output: ClaimOutput) => void
  readonly #selfId: NodeId
  readonly #suspicions = new Map<NodeId, Suspicion>()
  readonly #unwitnessed = new Set<NodeId>()
  #refutations = 0

  constructor(needs: ClaimsNeeds, selfId: NodeId) {
    this.#members = needs.members
    this.#queue = needs.queue
    this.#awareness = needs.awareness
    this.#backoff = needs.backoff
    this.#profile = needs.profile
    this.#isConnected = needs.isConnected
    this.#lastHeardMs = needs.heardMs
    this.#emit = needs.emit
    this.#selfId = selfId
  }

  get refutations(): number {
    return this.#refutations
  }

  get suspects(): number {
    return this.#suspicions.size
  }

  alive({ nodeId, incarnation }: Pick<Alive, 'nodeId' | 'incarnation'>): void {
    const member = this.#members.get(nodeId)
    if (!member || incarnation <= member.incarnation) return
    // Only this node raises its own incarnation, so a higher value either comes from an earlier process of this node or is forged.
    if (nodeId === this.#selfId) this.#refute(incarnation)
    else this.#settle(member, incarnation, 'alive')
  }

  /** @param isWitness whether `claim.from` probed the member itself, in which case the claim counts as a confirmation */
  suspect(nowMs: number, claim: Suspect, isWitness = true): void {
    const member = this.#members.get(claim.nodeId)
    if (!member || claim.incarnation < member.incarnation) return
    if (claim.nodeId === this.#selfId) {
      this.#refute(claim.incarnation)
      return
    }
    const isNew = outranks({ incarnation: claim.incarnation, status: 'suspect' }, member)
    if (isNew) this.#beginSuspicion(nowMs, member, claim)
    const suspicion = this.#suspicions.get(claim.nodeId)
    if (!suspicion) return
    const isConfirmed = isWitness && suspicion.confirm(claim.from)
    const isFoundRefused = claim.isRefused && suspicion.confirmRefused(nowMs, claim.from)
    if (isNew || isConfirmed || isFoundRefused) this.#broadcast(claim)
    if (claim.from === this.#selfId) return
    if (isFoundRefused || isNew) this.#emit({ type: 'second-look', nodeId: claim.nodeId, wanted: CONFIRMING_PROBES })
  }

  dead(nowMs: number, claim: DeadMessage): void {
    const member = this.#members.get(claim.nodeId)
    if (!member || claim.incarnation < member.incarnation) return
    if (claim.nodeId === this.#selfId) {
      this.#refute(claim.incarnation)
      return
    }
    const status = claim.from === claim.nodeId ? 'left' : 'dead'
    if (!outranks({ incarnation: claim.incarnation, status }, member)) return
    if (status === 'dead' && this.#isInTouch(nowMs, member)) {
      this.suspect(nowMs, { ...claim, type: 'suspect', isRefused: false })
      this.#emit({ type: 'tell', nodeId: claim.nodeId })
      return
    }
    this.#settle(member, claim.incarnation, status)
  }

  /** Records that no other node will confirm a suspicion of this member, so that it can be declared dead without waiting for confirmations. */
  expectNoWitness(nodeId: NodeId): void {
    this.#unwitnessed.add(nodeId)
  }

  /** Called when this node's own probe of the member failed. */
  accuse(nowMs: number, nodeId: NodeId, isRefused: boolean): void {
    const member = this.#members.get(nodeId)
    if (!member || isGone(member.status)) return
    const { incarnation } = member
    this.suspect(nowMs, { type: 'suspect', nodeId, incarnation, from: this.#selfId, isRefused })
  }

  /**
   * Merges another node's view of a member. If the other node considers the member dead but this node considers it alive, the member only
   * becomes suspect. After a partition, each side considers the other dead, and every member needs time to refute that.
   */
  merge(nowMs: number, entry: Omit<DigestEntry, 'recordVersion'>, from: NodeId): void {
    const { nodeId, incarnation, status } = entry
    const member = this.#members.get(nodeId)
    if (status === 'alive') this.alive({ nodeId, incarnation })
    else if (status === 'left') this.dead(nowMs, { type: 'dead', nodeId, incarnation, from: nodeId })
    else if (status === 'dead' && member && isGone(member.status)) {
      this.dead(nowMs, { type: 'dead', nodeId, incarnation, from })
    } else this.suspect(nowMs, { type: 'suspect', nodeId, incarnation, from, isRefused: false }, false)
  }

  /** @returns false if the member table is full */
  addMember(signed: SignedRecord, { incarnation, status }: Readonly<Claim>): boolean {
    // A suspicion needs a timer, so add the member as alive. The suspicion is applied afterwards.
    if (!this.#members.add(signed, { incarnation, status: status === 'suspect' ? 'alive' : status })) return false
    const { nodeId } = signed.record
    this.#broadcastIfAlive(nodeId, isRoutine(this.#members, signed.record))
    this.#emit({ type: 'changed', nodeId, previous: undefined })
    return true
  }

  setRecord(nodeId: NodeId, signed: SignedRecord): void {
    this.#unwitnessed.delete(nodeId)
    const mayWait = isRoutine(this.#members, signed.record, this.#members.get(nodeId)?.record)
    this.#members.change(nodeId, { signed })
    this.#broadcastIfAlive(nodeId, mayWait)
    this.#emit({ type: 'changed', nodeId, previous: this.#members.get(nodeId)?.status })
  }

  /** Marks this node as left. From then on it refutes no claims. */
  leave(): void {
    const self = this.#members.get(this.#selfId)
    if (self) this.#settle(self, self.incarnation, 'left')
  }

  /** Returns the claim that the member should refute, or undefined if this node considers it alive. */
  claimAgainst(nodeId: NodeId): Rumour | undefined {
    const member = this.#members.get(nodeId)
    return member && member.status !== 'alive' ? this.#rumourOf(member) : undefined
  }

  /** Sends any final probes that are due, and declares a member dead if its suspicion has timed out. */
  due(nowMs: number): void {
    for (const [nodeId, suspicion] of this.#suspicions) {
      const member = this.#members.get(nodeId)
      if (!member || nowMs < this.#dueOf(suspicion)) continue
      if (suspicion.lastProbeMs === undefined) {
        suspicion.lastProbeMs = nowMs
        this.#emit({ type: 'last-probe', nodeId, isPathSilent: this.#lastHeardMs(member) < suspicion.startedMs })
      } else if (this.#lastHeardMs(member) >= suspicion.lastProbeMs) suspicion.extend(nowMs)
      else this.#settle(member, suspicion.incarnation, 'dead')
    }
  }

  get nextDueMs(): number {
    let nextMs = Number.POSITIVE_INFINITY
    for (const suspicion of this.#suspicions.values()) nextMs = Math.min(nextMs, this.#dueOf(suspicion))
    return nextMs
  }

  /** The final probe is sent one protocol period before the member would be declared dead, and is given at least the probe timeout to complete. */
  #dueOf(suspicion: Suspicion): number {
    const { protocolPeriodMs, probeTimeoutMs } = this.#profile
    if (suspicion.lastProbeMs === undefined) return suspicion.deadlineMs - protocolPeriodMs
    return Math.max(suspicion.deadlineMs, suspicion.lastProbeMs + probeTimeoutMs)
  }

  #beginSuspicion(nowMs: number, { nodeId, status }: MemberState, claim: Suspect): void {
    const protocolPeriodMs = this.#profile.protocolPeriodMs * this.#backoff.lagFactor(nowMs)
    const times = suspicionTimes(
      { ...this.#profile, protocolPeriodMs },
      this.#unwitnessed.has(nodeId) ? 2 : this.#members.living,
    )
    this.#suspicions.set(nodeId, new Suspicion(nowMs, claim.incarnation, claim.from, times))
    this.#members.change(nodeId, { status: 'suspect', incarnation: claim.incarnation })
    this.#emit({ type: 'changed', nodeId, previous: status })
  }

  /** Clears any suspicion and broadcasts the new status. */
  #settle({ nodeId, status: previous }: MemberState, incarnation: number, status: 'alive' | 'dead' | 'left'): void {
    this.#suspicions.delete(nodeId)
    if (isGone(status)) this.#unwitnessed.delete(nodeId)
    this.#members.change(nodeId, { incarnation, status })
    this.#broadcast(this.#rumourOf(this.#members.get(nodeId) as MemberState))
    this.#emit({ type: 'changed', nodeId, previous })
    if (isGone(status)) this.#emit({ type: 'gone', nodeId })
  }

  #refute(claimedIncarnation: number): void {
    const self = this.#members.get(this.#selfId) as MemberState
    if (self.status === 'left' || claimedIncarnation >= Number.MAX_SAFE_INTEGER) return
    this.#members.change(this.#selfId, { incarnation: Math.max(self.incarnation, claimedIncarnation) + 1 })
    this.#refutations++
    this.#awareness.applyDelta(1)
    this.#broadcastIfAlive(this.#selfId, false)
    this.#emit({ type: 'changed', nodeId: this.#selfId, previous: self.status })
  }

  #isInTouch(nowMs: number, member: MemberState): boolean {
    const quietMsMax = IN_TOUCH_PERIODS * this.#profile.protocolPeriodMs
    return !isGone(member.status) && this.#isConnected(member.nodeId) && nowMs - this.#lastHeardMs(member) <= quietMsMax
  }

  /**
   * Broadcasts a member's new gossip record only if the member is live. The records of dead and departed members spread through the state
   * exchange instead.
   */
  #broadcastIfAlive(nodeId: NodeId, mayWait: boolean): void {
    const member = this.#members.get(nodeId)
    if (member && !isGone(member.status)) this.#broadcast(this.#aliveRumour(member), mayWait)
  }

  #rumourOf(member: MemberState): Rumour {
    const { nodeId, incarnation, status } = member
    switch (status) {
      case 'alive':
        return this.#aliveRumour(member)
      case 'suspect':
        return { type: 'suspect', nodeId, incarnation, from: this.#selfId, isRefused: false }
      case 'dead':
        return { type: 'dead', nodeId, incarnation, from: this.#selfId }
      case 'left':
        return { type: 'dead', nodeId, incarnation, from: nodeId }
    }
  }

  #aliveRumour({ nodeId, incarnation, record }: MemberState): Alive {
    return { type: 'alive', nodeId, incarnation, recordVersion: record.recordVersion }
  }

  #broadcast(rumour: Rumour, mayWait = false): void {
    this.#queue.enqueue(rumour, encodeMessage(rumour).length, mayWait)
  }
}
