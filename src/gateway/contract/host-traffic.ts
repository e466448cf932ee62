import type { DurationHistogram } from '../../base/duration-histogram.ts'
import type { SlowRoute } from './slow-routes.ts'

/** Classes of status codes, by their first digit. */
export const STATUS_CLASSES = ['1xx', '2xx', '3xx', '4xx', '5xx'] as const

/** Upper bounds of the time-to-first-byte histogram that Prometheus and OpenTelemetry get. */
export const RESPONSE_BOUNDS_MS: readonly number[] = [
  1,
  5,
  10,
  25,
  50,
  100,
  250,
  500,
  1_000,
  2_500,
  5_000,
  10_000,
  30_000,
  Infinity,
]

/** One gateway's counters for one host. The size is bounded. */
export interface HostTraffic {
  /** Completed requests, in the order of {@link STATUS_CLASSES}. A client that disconnects before the response counts as 4xx. */
  requests: number[]
  /** Failed requests: no instance available, a truncated response, or a status of 500 or above. */
  failures: number
  /** Histogram of the time to first byte. The buckets are defined by {@link RESPONSE_BOUNDS_MS}. */
  durations: number[]
  /** The same times, for percentiles. */
  fineDurations: DurationHistogram
  durationMsTotal: number
  /** Bytes of request bodies and WebSocket data. */
  receivedBytes: number
  sentBytes: number
  /** Requests that had to wait for an instance. */
  waits: number
  /** Requests omitted from the log. */
  unlogged: number
}

/** A host's traffic, plus the number of open requests and WebSockets. */
export type CurrentTraffic = HostTraffic & { open: number }

/** The traffic of a gateway. */
export interface GatewayTraffic {
  /** Open client connections. */
  connections: number
  /** Why the gateway is not accepting requests. */
  problem?: string | undefined
  /** Describes the number and cause of recent crashes. Present only for a while after the gateway process has crashed. */
  crashes?: string | undefined
  /** Keyed by the host's display form, such as `shop.example/docs`. */
  hosts: ReadonlyMap<string, CurrentTraffic>
  /** Lists the hosts that have slow routes now. */
  slowRoutes?: (() => [host: string, routes: SlowRoute[]][]) | undefined
}

export function noTraffic(): HostTraffic {
  return {
    requests: STATUS_CLASSES.map(() => 0),
    failures: 0,
    durations: RESPONSE_BOUNDS_MS.map(() => 0),
    fineDurations: [],
    durationMsTotal: 0,
    receivedBytes: 0,
    sentBytes: 0,
    waits: 0,
    unlogged: 0,
  }
}
