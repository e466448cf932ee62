import type { DurationHistogram } from '../../base/duration-histogram.ts'
import { RESPONSE_BOUNDS_MS } from './host-traffic.ts'

/** Counters of the requests with one method and path pattern, such as `GET /orders/:id`. */
export interface RouteTraffic {
  requests: number
  failures: number
  /** Complete responses with a status below 400. */
  successes: number
  /** Responses with a 4xx status that are not failures. */
  clientErrors: number
  durationMsTotal: number
  /** Histogram of the time to first byte. The buckets are defined by {@link RESPONSE_BOUNDS_MS}. */
  durations: number[]
  /** The same times, for percentiles. A table that needs none leaves it out. */
  fineDurations?: DurationHistogram | undefined
  /** Who got the failures, by IPv4 address or IPv6 prefix. It may be incomplete. */
  failedClients?: [client: string, failures: number][] | undefined
}

export const FAILED_CLIENTS_MAX = 16

export type RouteCounts = [route: string, traffic: RouteTraffic][]

/** Stands for the routes that exceed a limit. */
export const OTHER_ROUTES = '(other)'

export const ROUTE_RANGES_MS = { '15m': 900_000, '1h': 3_600_000, '6h': 21_600_000, '1d': 86_400_000 } as const

/** The recent requests to a host. */
export interface HostRoutes {
  routes: RouteCounts
  /** How long they were counted for. */
  spanMs: number
}

/** The requests to one route during one interval. */
export interface RouteSlot extends Pick<RouteTraffic, 'requests' | 'failures' | 'failedClients'> {
  fromMs: number
  toMs: number
}

export const FAILING_ROUTES_MAX = 10

export function noRouteTraffic(): RouteTraffic {
  return {
    requests: 0,
    failures: 0,
    successes: 0,
    clientErrors: 0,
    durationMsTotal: 0,
    durations: RESPONSE_BOUNDS_MS.map(() => 0),
  }
}

/** The status of a request whose client disconnected before the response, as in nginx. */
export const CLIENT_LEFT = 499

/** Stands for every status that redirects. */
export const REDIRECTED = 302

/** How long a page's scripts have to send their first request. */
export const FOLLOW_UP_MS = 10_000
/** Stands for all page views of a host. */
export const ALL_PAGES = '(all pages)'

/**
 * A miss is a request that got a 4xx status or a redirect, one whose client gave up waiting, or a page view that no request
 * followed. Unlike a failure, it fails no trial.
 */
export interface MissKind {
  route: string
  status: number
  /** Set for a 404 that one of the site's own pages has asked for. A script's route has its file name. */
  resource?: 'script' | 'fetch' | undefined
  isUnfollowed?: true | undefined
  /** Where a redirect leads: the pattern of a path, or another hostname. */
  target?: string | undefined
}

export interface RouteMisses extends MissKind, Pick<RouteTraffic, 'failedClients'> {
  count: number
  /** The route's successes, or the views that were followed, in the same time. */
  successes?: number
}

/** One kind of misses over time. A slot's failures are the misses, and its other requests have succeeded. */
export interface MissSeries extends MissKind {
  slots: RouteSlot[]
}

export function missKey({ route, status, resource, target }: MissKind): string {
  return `${status} ${route} ${resource ?? target ?? ''}`
}
