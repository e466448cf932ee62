import { performance } from 'node:perf_hooks'
import type { Clock, Timer } from '../base/time.ts'

// Maximum timer delay. Node.js treats any longer delay as 1 ms, so a distant deadline would fire immediately.
const TIMER_DELAY_MS_MAX = 2 ** 31 - 1

/** The real clocks and timers. Delays are capped at 24.8 days. Negative and NaN delays fire immediately. */
export const systemClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, fn) => timer(setTimeout(fn, clampDelay(delayMs))),
  every: (periodMs, fn) => timer(setInterval(fn, clampDelay(periodMs))),
}

function timer(handle: NodeJS.Timeout): Timer {
  handle.unref()
  // clearTimeout also cancels intervals, because both share one list of IDs (HTML Standard, "Timers").
  return { cancel: () => clearTimeout(handle) }
}

function clampDelay(delayMs: number): number {
  return delayMs > 0 ? Math.min(delayMs, TIMER_DELAY_MS_MAX) : 0
}
