import { monitorEventLoopDelay } from 'node:perf_hooks'

const RESOLUTION_MS = 50

/** Measures how long the event loop is blocked. */
export interface LoopLagMeter {
  /** Returns the longest delay since the previous call, in milliseconds. */
  takeMaxMs(): number
  stop(): void
}

/**
 * Starts measuring each turn of the event loop, which never wakes an idle process. Older versions of Node.js can only measure how late a 50 ms
 * timer fires, and may miss shorter delays.
 */
export function createLoopLagMeter(): LoopLagMeter {
  let intervalMs = RESOLUTION_MS
  const histogram = monitorEventLoopDelay({
    resolution: RESOLUTION_MS,
    // Only versions that support this option read it.
    get samplePerIteration() {
      intervalMs = 0
      return true
    },
  })
  histogram.enable()
  return {
    takeMaxMs() {
      // With a timer, the histogram records the interval between its firings, not the lag.
      const lagMs = histogram.count === 0 ? 0 : histogram.max / 1e6 - intervalMs
      histogram.reset()
      return Math.max(0, lagMs)
    },
    stop: () => void histogram.disable(),
  }
}
