import type { DurationHistogram } from '../../base/duration-histogram.ts'

/** No shorter wait counts as slow, however fast its route used to be. */
export const SLOW_MS_MIN = 250
/** From this wait on, a slowdown is a problem even if nothing explains it. */
export const NOTICEABLE_MS = 1_000

/** How long the requests to one route have waited for the app, from the end of their upload to its first byte. */
export interface RouteWaits {
  /** The waits that have ended since the last report. */
  ended: DurationHistogram
  /** The waits that are still going on. */
  open: DurationHistogram
}

export type HostWaits = [route: string, waits: RouteWaits][]
