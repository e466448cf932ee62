export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** A pending call; `cancel` is idempotent. */
export interface Timer {
  cancel(): void
}

/**
 * A node's two clocks, whose values must never be mixed. Monotonic time is for durations and deadlines; wall time is for certificates and log
 * lines.
 */
export interface Clock {
  /** Monotonic milliseconds (with fraction) since an arbitrary moment: never jumps. */
  nowMs(): number
  /** Milliseconds since the Unix epoch. May jump when the system clock is set. */
  wallMs(): number
  /** Calls `fn` once, `delayMs` from now. The timer does not keep the process alive. */
  after(delayMs: number, fn: () => void): Timer
  /**
   * Calls `fn` every `periodMs`. The timer does not keep the process alive.
   * @param options with `coalesce`, the first call may be up to a second late, so that all such timers wake an idle process together
   */
  every(periodMs: number, fn: () => void, options?: { coalesce: boolean }): Timer
}

/** Unix milliseconds as ISO 8601 in UTC. */
export function isoTime(unixMs: number): string {
  return new Date(unixMs).toISOString()
}

/** Unix milliseconds as ISO 8601 in UTC, without a fraction of the second. */
export function isoSecond(unixMs: number): string {
  return `${isoTime(unixMs).slice(0, 19)}Z`
}

/**
 * Resolves after `delayMs`.
 * @throws the signal's reason when it is aborted before that
 */
export function delay(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) {
      reject(signal.reason)
      return
    }
    const onAbort = (): void => {
      timer.cancel()
      reject(signal?.reason)
    }
    const timer = clock.after(delayMs, () => {
      signal?.removeEventListener('abort', onAbort)
      resolve()
    })
    signal?.addEventListener('abort', onAbort, { once: true })
  })
}

/** Options for a task with a deadline. */
export interface DeadlineOptions {
  /** Also aborts the task. */
  signal?: AbortSignal | undefined
  /** Creates the timeout error. */
  late: () => Error
}

/**
 * Waits up to `limitMs` for a task. On timeout the task's signal is aborted; the task may keep running, but its result is discarded.
 * The timeout is split into two consecutive timers of half the length. After an event loop stall, a single timer would fire before Node.js
 * reads the responses that are already waiting in sockets. The second timer leaves time to read them.
 * @throws the error from `late` on timeout, the signal's reason, or the task's own error
 */
export function withDeadline<T>(
  clock: Clock,
  limitMs: number,
  { signal, late }: DeadlineOptions,
  task: (signal: AbortSignal) => Promise<T> | T,
): Promise<T> {
  if (signal?.aborted) return Promise.reject(signal.reason)
  const controller = new AbortController()
  const { promise: givenUp, reject } = Promise.withResolvers<never>()
  const giveUp = (reason: unknown): void => {
    reject(reason)
    controller.abort(reason)
  }
  const onAbort = (): void => giveUp(signal?.reason)
  let timer = clock.after(limitMs / 2, () => {
    timer = clock.after(limitMs / 2, () => giveUp(late()))
  })
  signal?.addEventListener('abort', onAbort, { once: true })
  return Promise.race([givenUp, Promise.try(task, controller.signal)]).finally(() => {
    timer.cancel()
    signal?.removeEventListener('abort', onAbort)
  })
}

/**
 * Runs a task, aborts its signal after `limitMs`, and waits for it to settle. Use this for tasks with side effects, which must not continue
 * unobserved. The task must stop promptly once its signal is aborted. A transfer calls `onProgress` to restart the time limit.
 */
export function abortAfter<T>(
  clock: Clock,
  limitMs: number,
  { signal, late }: DeadlineOptions,
  task: (signal: AbortSignal, onProgress: () => void) => Promise<T>,
): Promise<T> {
  const deadline = new AbortController()
  const timer = idleTimer(clock, limitMs, () => deadline.abort(late()))
  const combinedSignal = signal ? AbortSignal.any([signal, deadline.signal]) : deadline.signal
  return Promise.try(task, combinedSignal, timer.restart).finally(() => timer.cancel())
}

/** Calls `onIdle` once `limitMs` have passed without a call to `restart`. Restarting has no effect after `cancel`. */
export function idleTimer(clock: Clock, limitMs: number, onIdle: () => void): Timer & { restart: () => void } {
  let timer: Timer | undefined = clock.after(limitMs, onIdle)
  return {
    restart: () => {
      timer?.cancel()
      timer &&= clock.after(limitMs, onIdle)
    },
    cancel: () => {
      timer?.cancel()
      timer = undefined
    },
  }
}

/** Waits for the promise unless the signal aborts first. @throws the signal's reason on abort; the promise is then ignored */
export function untilAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    if (signal.aborted) {
      promise.catch(() => {})
      reject(signal.reason)
      return
    }
    const onAbort = (): void => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })
}

/** Waits for the promise, but gives up quietly, with undefined, after `limitMs`. @throws the signal's reason on abort */
export function waitAtMost<T>(
  clock: Clock,
  limitMs: number,
  promise: Promise<T>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  const late = Promise.withResolvers<undefined>()
  const timer = clock.after(limitMs, () => late.resolve(undefined))
  const first = Promise.race([promise, late.promise])
  return (signal ? untilAborted(first, signal) : first).finally(() => timer.cancel())
}
