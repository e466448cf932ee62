import type { NodeId } from '../../base/cluster/identity.ts'
import { type Random, randomInt, shuffle } from '../../base/random.ts'

/**
 * Round-robin order that is reshuffled each round, so every member is probed within `2n - 1` periods (SWIM section 4.3). A new member is
 * inserted at a random position in the current round.
 */
export class ProbeOrder {
  readonly #random: Random
  #round: NodeId[] = []
  #next = 0

  constructor(random: Random) {
    this.#random = random
  }

  insert(nodeId: NodeId): void {
    const place = this.#next + randomInt(this.#random, this.#round.length - this.#next + 1)
    this.#round.splice(place, 0, nodeId)
  }

  /**
   * @param alive called at the start of each round
   * @param fits whether a member should be probed now
   */
  next(alive: () => NodeId[], fits: (nodeId: NodeId) => boolean): NodeId | undefined {
    for (let rounds = 0; rounds < 2; rounds++) {
      while (this.#next < this.#round.length) {
        const nodeId = this.#round[this.#next++] as NodeId
        if (fits(nodeId)) return nodeId
      }
      this.#round = shuffle(this.#random, alive())
      this.#next = 0
    }
    return undefined
  }
}
