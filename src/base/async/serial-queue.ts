/** Runs tasks one after the other, in the order in which they were added. */
export class SerialQueue {
  /** Never rejects. */
  #last: Promise<void> = Promise.resolve()
  #waiting: Promise<void> | undefined

  /** Resolves once all tasks added so far have settled. */
  get settled(): Promise<void> {
    return this.#last
  }

  /** Runs `work` once all earlier tasks have settled, even if they failed. Rejects if `work` throws. */
  run<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.#last.then(work)
    this.#last = turn.then(ignore, ignore)
    return turn
  }

  /** Like `run`, but joins the task of an earlier call that has not begun yet. Every call of it on one queue must pass the same work. */
  runMerged(work: () => Promise<void>): Promise<void> {
    this.#waiting ??= this.run(() => {
      this.#waiting = undefined
      return work()
    })
    return this.#waiting
  }
}

function ignore(): void {}
