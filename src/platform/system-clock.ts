import { performance } from 'node:perf_hooks'
import type { Clock, Timer } from '../base/time.ts'

// Maximum timer delay. Node.js treats any longer delay as 1 ms, so a distant deadline would fire immediately.
const TIMER_DELAY_MS_MAX = 2 ** 31 - 1
const TICK_MS = 1_000

/** The real clocks and timers. Delays are capped at 24.8 days. Negative and NaN delays fire immediately. */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, fn) => timer(setTimeout(fn, clampDelay(delayMs))),
  every: (periodMs, fn, options) =>
    options?.coalesce && periodMs > 0 && periodMs % TICK_MS === 0
      ? everyTicks(periodMs / TICK_MS, fn)
      : timer(setInterval(fn, clampDelay(periodMs))),
}

/** The coalesced timers. Waking an idle process costs more than most of them do. */
const onTick = new Set<() => void>()
let ticker: Timer | undefined

function everyTicks(count: number, fn: () => void): Timer {
  // If the shared timer is running, its next tick is less than a second away. Skip it, so that the first call is not early.
  let ticks = ticker ? -1 : 0
  const tick = (): void => {
    if (++ticks < count) return
    ticks = 0
    fn()
  }
  onTick.add(tick)
  ticker ??= systemClock.every(TICK_MS, () => {
    for (const each of onTick) each()
  })
  return { cancel: () => void onTick.delete(tick) }
}

function timer(handle: NodeJS.Timeout): Timer {
  handle.unref()
  // clearTimeout also cancels intervals, because both share one list of IDs (HTML Standard, "Timers").
  // Node.js still wakes up at the time of a cancelled timer, unless that timer was referenced.
  return { cancel: () => clearTimeout(handle.ref()) }
}

function clampDelay(delayMs: number): number {
  return delayMs > 0 ? Math.min(delayMs, TIMER_DELAY_MS_MAX) : 0
}
