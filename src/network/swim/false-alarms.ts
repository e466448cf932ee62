import type { NodeId } from '../../base/identity.ts'

/** A refutation counts for this long. */
const WINDOW_MS = 60_000
/** One or two members that keep refuting are slow themselves, which says nothing about the others. */
const MEMBERS_PER_STEP = 3
const FACTOR_MAX = 8

/**
 * Lengthens probe timeouts while many members refute suspicions. If a shared host or network is overloaded, each suspicion causes more probes
 * and rumours, and thereby more suspicions. Lifeguard's local health does not end that, because every successful probe restores it.
 */
export class FalseAlarms {
  /** When each member last refuted a suspicion, oldest first. */
  readonly #refutedMs = new Map<NodeId, number>()

  add(nowMs: number, nodeId: NodeId): void {
    this.#refutedMs.delete(nodeId)
    this.#refutedMs.set(nodeId, nowMs)
  }

  /** Returns how many times as long as usual a probe may take. */
  timeoutFactor(nowMs: number): number {
    for (const [nodeId, refutedMs] of this.#refutedMs) {
      if (nowMs - refutedMs < WINDOW_MS) break
      this.#refutedMs.delete(nodeId)
    }
    return Math.min(FACTOR_MAX, 1 + Math.floor(this.#refutedMs.size / MEMBERS_PER_STEP))
  }
}
