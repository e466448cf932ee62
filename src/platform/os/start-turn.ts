/*
 * Starting a process blocks the event loop while the kernel copies this one, which takes tens of milliseconds on a busy
 * node. If forty services each started one in the same iteration, every round trip through the node would take seconds,
 * and a leader would lose its lease. So the starts take turns with the node's other work.
 */

/** Most other work takes many short iterations, so it gets this long between two starts. */
const PAUSE_MS = 10

const waiting: (() => void)[] = []

/** Resolves when the caller may start a process. Callers are admitted one by one, in order of arrival. */
export function turnToStart(): Promise<void> {
  if (waiting.length === 0) setImmediate(admitNext)
  return new Promise((resolve) => waiting.push(resolve))
}

function admitNext(): void {
  waiting.shift()?.()
  // The pause begins in the next iteration, when the start is over.
  if (waiting.length > 0) setImmediate(() => setTimeout(admitNext, PAUSE_MS))
}
