import type { NodeId } from '../../base/cluster/identity.ts'

/** A member's refutations count until it has made none for this long. */
const WINDOW_MS = 60_000
/** One or two members that refute are slow themselves, which says nothing about the others. */
const MEMBERS_PER_STEP = 3
/** A process that waits this long for a core needs seconds for a tenth of a second of work. */
const LAG_MS_PER_STEP = 10
const LAG_HALF_LIFE_MS = 10_000
const FACTOR_MAX = 8

/**
 * Lengthens timeouts under overload. If a member, a shared host or the network is overloaded, each false suspicion causes more probes, rumours
 * and dials, and thereby the next one. Lifeguard's local health does not end that, because every successful probe restores it.
 */
export class TimeoutBackoff {
  /** In the order of their last refutations. */
  readonly #refuting = new Map<NodeId, { count: number; lastMs: number }>()
  #lag = { ms: 0, atMs: 0 }

  noteRefutation(nowMs: number, nodeId: NodeId): void {
    this.#expire(nowMs)
    const count = (this.#refuting.get(nodeId)?.count ?? 0) + 1
    this.#refuting.delete(nodeId)
    this.#refuting.set(nodeId, { count, lastMs: nowMs })
  }

  /** Notes how late a timer of this node has fired. A long pause counts no more than a short one. */
  noteLag(nowMs: number, lateMs: number): void {
    const ms = Math.min(lateMs, 2 * FACTOR_MAX * LAG_MS_PER_STEP)
    if (ms > this.#lagMs(nowMs)) this.#lag = { ms, atMs: nowMs }
  }

  /** Returns how many times as long as usual any member may take, because this node's host is short of CPU time. */
  lagFactor(nowMs: number): number {
    return Math.min(FACTOR_MAX, 1 + Math.floor(this.#lagMs(nowMs) / LAG_MS_PER_STEP))
  }

  /** Returns how many times as long as usual a member may take to respond. */
  timeoutFactor(nowMs: number, nodeId: NodeId): number {
    this.#expire(nowMs)
    const own = 2 ** ((this.#refuting.get(nodeId)?.count ?? 0) - 1)
    const common = 1 + Math.floor(this.#refuting.size / MEMBERS_PER_STEP)
    return Math.min(FACTOR_MAX, Math.max(own, common, this.lagFactor(nowMs)))
  }

  #lagMs(nowMs: number): number {
    return this.#lag.ms / 2 ** ((nowMs - this.#lag.atMs) / LAG_HALF_LIFE_MS)
  }

  #expire(nowMs: number): void {
    for (const [nodeId, { lastMs }] of this.#refuting) {
      if (nowMs - lastMs < WINDOW_MS) return
      this.#refuting.delete(nodeId)
    }
  }
}
