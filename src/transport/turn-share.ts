/**
 * The share of this node's attention that one peer or one client has. It is counted in turns of the event loop, not in time: who is
 * alone gets every turn, and who is among others waits for at most one share of each of them.
 */
export class TurnShare {
  readonly #size: number
  readonly #nextTurn: (callback: () => void) => void
  #taken = 0
  #waiting: (() => void)[] = []

  /** @param size in whatever `take` counts: bytes, requests */
  constructor(size: number, nextTurn: (callback: () => void) => void = setImmediate) {
    this.#size = size
    this.#nextTurn = nextTurn
  }

  /**
   * Counts what was taken since this node last looked at the others, also over several turns: who sends little reaches the end of
   * the share now and then, and waiting for the next turn costs nothing.
   * @returns whether more may be taken in this turn
   */
  take(amount: number): boolean {
    this.#taken += amount
    return this.#taken < this.#size
  }

  /** Runs work that counts as one: now, or in the first turn that has room for it, in the order of the calls. */
  run(work: () => void): void {
    if (this.#taken++ < this.#size) work()
    else this.whenRenewed(() => this.run(work))
  }

  /** Calls back in the next turn, in which there is a whole share again. */
  whenRenewed(callback: () => void): void {
    this.#waiting.push(callback)
    if (this.#waiting.length === 1) this.#nextTurn(() => this.#renew())
  }

  #renew(): void {
    const waiting = this.#waiting
    this.#waiting = []
    this.#taken = 0
    for (const callback of waiting) callback()
  }
}
