/* Schedules the flushing of buffered writes. A flush is delayed just long enough to combine several writes into one. */

const RESOLVED = Promise.resolve()

/** The pending flushes. The array is reused and never shrinks, to avoid an allocation on every RPC call (ADR 13). */
const flushes: ((() => void) | undefined)[] = []
let count = 0
let next = 0
/** Whether a run of the queue is already scheduled. */
let isDue = false

/** Runs `flush` at the end of the current {@link gather} call, or in a microtask if no such call is in progress. */
export function flushSoon(flush: () => void): void {
  flushes[count++] = flush
  if (!isDue) runInMicrotask()
}

/**
 * Runs `work`, and then runs the flushes that `work` requested. A forwarded call is therefore sent before the read callback returns to
 * Node.js. This avoids a trip through the microtask queue at every hop.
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
  // Avoid `queueMicrotask`: it calls into C++ and creates an AsyncResource when used inside a call.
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
    // Even if one flush throws, the remaining flushes must still run.
    runInMicrotask()
    throw error
  }
  next = count = 0
  isDue = false
}
