import type { NodeId } from '../../base/cluster/identity.ts'
import type { SwimProfile } from './profile.ts'

export interface SuspicionTimes {
  /** Number of independent confirmations that shortens the suspicion to `minMs`. */
  k: number
  minMs: number
  maxMs: number
  /**
   * Number of independent confirmations that shortens the suspicion to `witnessedMs`. `Infinity` if the cluster has too few other members to
   * provide them.
   */
  witnesses: number
  witnessedMs: number
  /** Number of members that must get "connection refused" from the suspect to cut the remaining suspicion time to `refusedMs`. */
  refusalsForVerdict: number
  refusedMs: number
}

/**
 * Returns `mult * log10(members)` periods, but no less than `mult` periods. This is long enough for a rumour to reach every member and for a
 * refutation to come back.
 */
export function suspicionTimeout(mult: number, members: number, periodMs: number): number {
  return mult * Math.max(1, Math.log10(Math.max(1, members))) * periodMs
}

/** @param members number of live members, including this node and the suspect */
export function suspicionTimes(profile: SwimProfile, members: number): SuspicionTimes {
  const { suspicionMult, witnessedSuspicionMult, protocolPeriodMs } = profile
  const k = suspicionMult - 2
  const others = members - 2
  const minMs = suspicionTimeout(suspicionMult, members, protocolPeriodMs)
  return {
    // Do not wait for confirmations if there are too few members to provide them.
    k: others < k ? 0 : k,
    minMs,
    maxMs: minMs * profile.suspicionMaxTimeoutMult,
    witnesses: others < profile.witnesses ? Number.POSITIVE_INFINITY : profile.witnesses,
    witnessedMs: suspicionTimeout(witnessedSuspicionMult, members, protocolPeriodMs),
    refusalsForVerdict: Math.max(1, Math.min(profile.refusalsForVerdict, members - 1)),
    refusedMs: profile.refusedSuspicionMs,
  }
}

/**
 * An active suspicion. Its timeout starts long and shrinks with each independent confirmation (Lifeguard section 4.2), so a node with an
 * unconfirmed suspicion has to wait. Once several other members have also failed to reach the suspect, only enough time for a refutation
 * remains.
 */
export class Suspicion {
  readonly incarnation: number
  readonly startedMs: number
  /** When the final direct ping was sent to the suspect, or undefined if it has not been sent yet. */
  lastProbeMs: number | undefined
  readonly #times: SuspicionTimes
  readonly #accuser: NodeId
  readonly #confirmers = new Set<NodeId>()
  readonly #refused = new Set<NodeId>()
  #fastMs = Number.POSITIVE_INFINITY
  #extendedToMs = 0

  constructor(nowMs: number, incarnation: number, accuser: NodeId, times: SuspicionTimes) {
    this.startedMs = nowMs
    this.incarnation = incarnation
    this.#accuser = accuser
    this.#times = times
  }

  get confirmations(): number {
    return this.#confirmers.size
  }

  /** Records a confirmation. Returns true if it is new and still counts, in which case it should be rebroadcast. */
  confirm(from: NodeId): boolean {
    const { k, witnesses } = this.#times
    const desired = witnesses === Number.POSITIVE_INFINITY ? k : witnesses
    if (this.#confirmers.size >= desired || from === this.#accuser || this.#confirmers.has(from)) return false
    this.#confirmers.add(from)
    return true
  }

  /** Records that a connection from `from` was refused. Returns true if this is new and still counts, like {@link confirm}. */
  confirmRefused(nowMs: number, from: NodeId): boolean {
    const { refusalsForVerdict, refusedMs } = this.#times
    if (this.#refused.size >= refusalsForVerdict || this.#refused.has(from)) return false
    this.#refused.add(from)
    if (this.#refused.size === refusalsForVerdict) this.#fastMs = nowMs + refusedMs
    return true
  }

  /** Extends the suspicion by the minimum timeout, because the member sent a frame but did not refute the claim. */
  extend(nowMs: number): void {
    this.#extendedToMs = nowMs + this.#times.minMs
    this.#fastMs = Number.POSITIVE_INFINITY
    this.lastProbeMs = undefined
  }

  /** When the suspect will be declared dead. */
  get deadlineMs(): number {
    const { k, minMs, maxMs, witnesses, witnessedMs } = this.#times
    const confirmations = this.#confirmers.size
    const shrink = k > 0 ? Math.log(confirmations + 1) / Math.log(k + 1) : 1
    const timeoutMs = confirmations >= witnesses ? witnessedMs : Math.max(minMs, maxMs - shrink * (maxMs - minMs))
    return Math.max(Math.min(this.startedMs + timeoutMs, this.#fastMs), this.#extendedToMs)
  }
}
