/* When writers send what they have gathered: as late as needed to share a write, and no later. */

const RESOLVED = Promise.resolve()

/** It never shrinks: every call goes through it (ADR 13). */
const flushes: ((() => void) | undefined)[] = []
let count = 0
let next = 0
/** Whether somebody is going to run the queue. */
let isDue = false

/** Runs `flush` at the end of the present {@link gather}, else in a microtask. */
export function flushSoon(flush: () => void): void {
  flushes[count++] = flush
  if (!isDue) runInMicrotask()
}

/**
 * Runs `work`, then the flushes that it has asked for. So a call that is passed on leaves before the read that brought it returns to
 * Node.js, whose way to its microtasks would be paid at every hop.
 */
export function gather<Input>(work: (input: Input) => void, input: Input): void {
  if (isDue) return work(input)
  isDue = true
  try {
    work(input)
  } finally {
    run()
  }
}

function runInMicrotask(): void {
  isDue = true
  // `queueMicrotask` calls into C++, and makes an AsyncResource within a call.
  void RESOLVED.then(run)
}

function run(): void {
  try {
    while (next < count) {
      const flush = flushes[next]
      flushes[next++] = undefined
      flush?.()
    }
  } catch (error) {
    // Those of other writers must not be lost.
    runInMicrotask()
    throw error
  }
  next = count = 0
  isDue = false
}
