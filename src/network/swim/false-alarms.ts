import type { NodeId } from '../../base/identity.ts'

/** A member's refutations count until it has made none for this long. */
const WINDOW_MS = 60_000
/** One or two members that refute are slow themselves, which says nothing about the others. */
const MEMBERS_PER_STEP = 3
const FACTOR_MAX = 8

/**
 * Lengthens timeouts while suspicions keep being refuted. If a member, a shared host or the network is overloaded, each suspicion causes more
 * probes, rumours and dials, and thereby the next suspicion. Lifeguard's local health does not end that, because every successful probe restores it.
 */
export class FalseAlarms {
  /** In the order of their last refutations. */
  readonly #members = new Map<NodeId, { count: number; lastMs: number }>()

  add(nowMs: number, nodeId: NodeId): void {
    this.#expire(nowMs)
    const count = (this.#members.get(nodeId)?.count ?? 0) + 1
    this.#members.delete(nodeId)
    this.#members.set(nodeId, { count, lastMs: nowMs })
  }

  /** Returns how many times as long as usual a member may take to respond. */
  timeoutFactor(nowMs: number, nodeId: NodeId): number {
    this.#expire(nowMs)
    const own = 2 ** ((this.#members.get(nodeId)?.count ?? 0) - 1)
    return Math.min(FACTOR_MAX, Math.max(own, 1 + Math.floor(this.#members.size / MEMBERS_PER_STEP)))
  }

  #expire(nowMs: number): void {
    for (const [nodeId, { lastMs }] of this.#members) {
      if (nowMs - lastMs < WINDOW_MS) return
      this.#members.delete(nodeId)
    }
  }
}
