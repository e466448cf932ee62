import type { TaskEntry, TaskWait } from './attempt.ts'

/** A sleep or `waitFor` that the handler has reached, and that has no saved end. */
export interface PendingWait {
  readonly wait: TaskWait
  /** How many steps and waits had ended when the handler reached it. */
  readonly round: number
  readonly outcome: PromiseWithResolvers<unknown>
}

/** A pending wait that can end, with the signal that it gets. */
export interface DueWait {
  pending: PendingWait
  signal: TaskEntry | undefined
}

/**
 * Returns the wait that ends next: that whose signal or time came first. A signal goes to the newest wait for its name, because an older one has
 * usually lost a `Promise.race`, and nothing reads its result.
 * @param signals those that no wait has taken, in the order of their arrival
 */
export function nextDue(
  waits: readonly PendingWait[],
  signals: readonly TaskEntry[],
  nowMs: number,
): DueWait | undefined {
  const receivers = new Map<string | undefined, PendingWait>()
  for (const pending of waits)
    if (pending.round > (receivers.get(pending.wait.signal)?.round ?? -1)) receivers.set(pending.wait.signal, pending)

  const signal = signals.find(({ name }) => receivers.has(name))
  let due: DueWait | undefined = signal && { pending: receivers.get(signal.name) as PendingWait, signal }
  let dueMs = signal?.endedMs ?? Infinity

  // A signal that arrived after the timeout still counts.
  const signalled = new Set(signals.map(({ name }) => name))
  for (const pending of waits) {
    const { signal: name, untilMs = Infinity } = pending.wait
    if (untilMs > nowMs || untilMs >= dueMs || (name !== undefined && signalled.has(name))) continue

    due = { pending, signal: undefined }
    dueMs = untilMs
  }
  return due
}
