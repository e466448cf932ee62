import type { NodeId } from '../../base/cluster/identity.ts'
import type { Awareness } from './awareness.ts'
import type { TimeoutBackoff } from './timeout-backoff.ts'
import { LIMITS } from './limits.ts'
import type { Message } from './message.ts'
import type { SwimProfile } from './profile.ts'

/**
 * Why a probe is sent. `periodic`: the regular round-robin probe. `second-look`: there is a sign that the member may have failed. `last`: the
 * member is about to be declared dead.
 */
export type ProbeKind = 'periodic' | 'second-look' | 'last'

export type ProbeOutput =
  | { type: 'send'; to: NodeId; message: Message }
  /** `isPathSilent` means that since `startedMs`, the target has acknowledged indirect pings but not the direct ping. */
  | { type: 'answered'; target: NodeId; kind: ProbeKind; startedMs: number; isPathSilent: boolean }
  /** `isRefused` means that two dials were refused, so nothing is listening at the member's addresses. */
  | { type: 'unanswered'; target: NodeId; kind: ProbeKind; isRefused: boolean }

interface Pending {
  readonly target: NodeId
  readonly kind: ProbeKind
  readonly startedMs: number
  /** When to ask other members to ping the target. Set to `Infinity` once they have been asked. */
  indirectMs: number
  /** When to retry a refused dial, or `Infinity` if no retry is scheduled. */
  redialMs: number
  deadlineMs: number
  refusedMs: number | undefined
  isRefusedAgain: boolean
  readonly helpers: Set<NodeId>
  nacks: number
  isAnsweredIndirectly: boolean
}

/** A ping on behalf of another member. */
interface Relay {
  readonly target: NodeId
  readonly requester: NodeId
  readonly requesterSeq: number
  /** When to send the nack. Set to `Infinity` once it has been sent. An ack that arrives later is still relayed. */
  nackMs: number
  readonly expiresMs: number
}

/**
 * Tracks in-flight probes, both this node's own and those relayed for others (SWIM section 3.1; memberlist probeNode). It does not choose
 * targets. An ack counts only if it comes from a member that was pinged or asked to relay.
 */
export class Probe {
  readonly #profile: SwimProfile
  readonly #awareness: Awareness
  readonly #backoff: TimeoutBackoff
  readonly #chooseHelpers: (target: NodeId, count: number) => NodeId[]
  readonly #pending = new Map<number, Pending>()
  readonly #relays = new Map<number, Relay>()
  #nextSeq = 1

  constructor(
    profile: SwimProfile,
    awareness: Awareness,
    backoff: TimeoutBackoff,
    chooseHelpers: (target: NodeId, count: number) => NodeId[],
  ) {
    this.#backoff = backoff
    this.#profile = profile
    this.#awareness = awareness
    this.#chooseHelpers = chooseHelpers
  }

  isProbing(target: NodeId): boolean {
    return this.#find(target) !== undefined
  }

  /** Number of running probes of one kind. */
  count(kind: ProbeKind): number {
    let count = 0
    for (const pending of this.#pending.values()) if (pending.kind === kind) count++
    return count
  }

  /**
   * Pings the target. Does nothing if the target is already being probed, unless this is the final probe before it is declared dead.
   * @param isConnected whether a channel is open; if not, a periodic probe gets an extra period for the dial
   */
  begin(nowMs: number, target: NodeId, kind: ProbeKind, isConnected: boolean): ProbeOutput[] {
    const running = this.#find(target)
    if (running && kind !== 'last') return []
    if (running) this.#pending.delete(running.seq)
    const seq = this.#nextSeq++
    const periodMs = this.#profile.protocolPeriodMs
    const dialMs = isConnected ? 0 : periodMs
    const factor = this.#backoff.timeoutFactor(nowMs, target)
    const responseTimeoutMs = kind === 'periodic' ? this.#awareness.scaleTimeout(periodMs) + dialMs : periodMs
    this.#pending.set(seq, {
      target,
      kind,
      startedMs: nowMs,
      indirectMs: nowMs + this.#profile.probeTimeoutMs * factor,
      redialMs: Number.POSITIVE_INFINITY,
      deadlineMs: nowMs + responseTimeoutMs + periodMs * (factor - 1),
      refusedMs: undefined,
      isRefusedAgain: false,
      helpers: new Set(),
      nacks: 0,
      isAnsweredIndirectly: false,
    })
    return [{ type: 'send', to: target, message: { type: 'ping', seq } }]
  }

  /** Cancels the probe of a dead or departed member. */
  abandon(target: NodeId): void {
    const running = this.#find(target)
    if (running) this.#pending.delete(running.seq)
  }

  onPingReq(nowMs: number, from: NodeId, requesterSeq: number, target: NodeId): ProbeOutput[] {
    if (this.#relays.size >= LIMITS.relaysMax) return []
    const seq = this.#nextSeq++
    this.#relays.set(seq, {
      target,
      requester: from,
      requesterSeq,
      // The nack must arrive before the requester's period ends, so it is sent slightly before this node's own timeout.
      nackMs: nowMs + this.#profile.probeTimeoutMs * 0.8,
      expiresMs: nowMs + this.#profile.protocolPeriodMs * (1 + this.#backoff.timeoutFactor(nowMs, target)),
    })
    return [{ type: 'send', to: target, message: { type: 'ping', seq } }]
  }

  onAck(from: NodeId, seq: number): ProbeOutput[] {
    const relay = this.#relays.get(seq)
    if (relay?.target === from) {
      this.#relays.delete(seq)
      return [{ type: 'send', to: relay.requester, message: { type: 'ack', seq: relay.requesterSeq } }]
    }
    const pending = this.#pending.get(seq)
    if (pending?.target === from) {
      this.#pending.delete(seq)
      if (!pending.isAnsweredIndirectly) this.#awareness.applyDelta(-1)
      return [{ type: 'answered', target: from, kind: pending.kind, startedMs: pending.startedMs, isPathSilent: false }]
    }
    if (pending?.helpers.has(from) && !pending.isAnsweredIndirectly) {
      // Keep the probe open until its deadline, to see whether the direct ping is acknowledged as well.
      pending.isAnsweredIndirectly = true
      this.#awareness.applyDelta(-1)
    }
    return []
  }

  onNack(from: NodeId, seq: number): void {
    const pending = this.#pending.get(seq)
    if (pending?.helpers.has(from)) pending.nacks++
  }

  /** A dial to the target failed. */
  onUnreachable(nowMs: number, target: NodeId, isRefused: boolean): ProbeOutput[] {
    const outputs: ProbeOutput[] = []
    for (const relay of this.#relays.values()) {
      if (relay.target === target) outputs.push(...this.#sendNack(relay))
    }
    const running = this.#find(target)
    if (!running) return outputs
    const { seq, pending } = running
    outputs.push(...this.#probeIndirectly(seq, pending))
    if (!isRefused) return outputs
    if (pending.refusedMs === undefined) {
      pending.refusedMs = nowMs
      pending.redialMs = nowMs + this.#profile.redialMs
    } else if (nowMs >= pending.refusedMs + this.#profile.redialMs) {
      // A relayed probe may have caused an earlier refusal, so require that the connection is still refused after the redial delay.
      pending.isRefusedAgain = true
      if (!pending.isAnsweredIndirectly) outputs.push(this.#conclude(seq, pending))
    }
    return outputs
  }

  /** Handles everything that is due by now. */
  due(nowMs: number): ProbeOutput[] {
    const outputs: ProbeOutput[] = []
    for (const [seq, pending] of this.#pending) {
      if (nowMs >= pending.deadlineMs) {
        outputs.push(this.#conclude(seq, pending))
        continue
      }
      if (nowMs >= pending.indirectMs) outputs.push(...this.#probeIndirectly(seq, pending))
      if (nowMs >= pending.redialMs) {
        pending.redialMs = Number.POSITIVE_INFINITY
        outputs.push({ type: 'send', to: pending.target, message: { type: 'ping', seq } })
      }
    }
    for (const [seq, relay] of this.#relays) {
      if (nowMs >= relay.nackMs) outputs.push(...this.#sendNack(relay))
      if (nowMs >= relay.expiresMs) this.#relays.delete(seq)
    }
    return outputs
  }

  get nextDueMs(): number {
    let nextMs = Number.POSITIVE_INFINITY
    for (const { deadlineMs, indirectMs, redialMs } of this.#pending.values()) {
      nextMs = Math.min(nextMs, deadlineMs, indirectMs, redialMs)
    }
    for (const { nackMs, expiresMs } of this.#relays.values()) nextMs = Math.min(nextMs, nackMs, expiresMs)
    return nextMs
  }

  #find(target: NodeId): { seq: number; pending: Pending } | undefined {
    for (const [seq, pending] of this.#pending) if (pending.target === target) return { seq, pending }
    return undefined
  }

  #probeIndirectly(seq: number, pending: Pending): ProbeOutput[] {
    if (pending.indirectMs === Number.POSITIVE_INFINITY) return []
    pending.indirectMs = Number.POSITIVE_INFINITY
    // The last probe is direct only, so that it does not depend on other members.
    if (pending.kind === 'last') return []
    return this.#chooseHelpers(pending.target, this.#profile.indirectChecks).map((helper) => {
      pending.helpers.add(helper)
      return { type: 'send', to: helper, message: { type: 'ping-req', seq, target: pending.target } }
    })
  }

  #conclude(seq: number, pending: Pending): ProbeOutput {
    this.#pending.delete(seq)
    const { target, kind, startedMs } = pending
    if (pending.isAnsweredIndirectly) return { type: 'answered', target, kind, startedMs, isPathSilent: true }
    const isRefused = pending.isRefusedAgain
    if (kind === 'periodic' && !isRefused) {
      // Missing nacks suggest that this node's own network is at fault. If no other member was asked to ping, this node and the target are
      // equally likely to be at fault.
      const missing = pending.helpers.size - pending.nacks
      this.#awareness.applyDelta(pending.helpers.size > 0 ? missing : 1)
    }
    return { type: 'unanswered', target, kind, isRefused }
  }

  #sendNack(relay: Relay): ProbeOutput[] {
    if (relay.nackMs === Number.POSITIVE_INFINITY) return []
    relay.nackMs = Number.POSITIVE_INFINITY
    return [{ type: 'send', to: relay.requester, message: { type: 'nack', seq: relay.requesterSeq } }]
  }
}
