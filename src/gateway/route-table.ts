import { addHistogram } from '../base/duration-histogram.ts'
import {
  missKey,
  type MissKind,
  type RouteMisses,
  noRouteTraffic,
  OTHER_ROUTES,
  type RouteCounts,
  type RouteTraffic,
} from './contract/route-traffic.ts'
import { addFailedClient } from './failed-clients.ts'

export const ROUTES_MAX = 100
/** If this many routes differ in only one segment, that segment is taken for a name, as in `/blog/*`. */
const SIBLINGS_MIN = 20
/** A route with this share of its siblings' requests, failures or time keeps its own row. */
const SHARE_MIN = 0.1
/** A table has this many kinds of misses more than routes, up to a limit, so that the limits on routes bound both. */
const MISSES_MAX = { extra: 5, all: 40 }

/** Adds up the routes of one host. Every request stays counted, in its own route or a wider one. */
export class RouteTable {
  /** The successes of all routes together. */
  successes = 0
  /** By {@link missKey}. */
  readonly misses = new Map<string, Required<Pick<RouteMisses, 'successes'>> & RouteMisses>()
  /** Redirects have the same limit as the other misses, and displace none of them. */
  readonly #room = { redirects: { used: 0, hasDropped: false }, others: { used: 0, hasDropped: false } }
  readonly #routes = new Map<string, RouteTraffic>()
  readonly #keepsClients: boolean
  readonly #keepsPercentiles: boolean

  constructor({ keepsClients = false, keepsPercentiles = true } = {}) {
    this.#keepsClients = keepsClients
    this.#keepsPercentiles = keepsPercentiles
  }

  get size(): number {
    return this.#routes.size
  }

  get(route: string): RouteTraffic | undefined {
    return this.#routes.get(route)
  }

  entries(): RouteCounts {
    return [...this.#routes]
  }

  add(counts: RouteCounts): void {
    for (const [route, traffic] of counts) {
      this.#add(route, traffic)
      this.successes += traffic.successes
    }
  }

  addMisses(report: readonly RouteMisses[]): void {
    for (const { count, successes = 0, failedClients = [], ...kind } of report) {
      const key = missKey(kind)
      if (!this.misses.has(key) && !this.#makeRoom(kind)) continue

      const sum = this.misses.get(key) ?? { ...kind, count: 0, successes: 0 }
      this.misses.set(key, sum)
      sum.count += count
      sum.successes += successes
      if (this.#keepsClients) for (const [client, times] of failedClients) addFailedClient(sum, client, times)
    }
  }

  /** Whether misses of this kind may have been left out. */
  hasDropped({ target }: MissKind): boolean {
    return this.#room[target === undefined ? 'others' : 'redirects'].hasDropped
  }

  #makeRoom({ target }: MissKind): boolean {
    const room = this.#room[target === undefined ? 'others' : 'redirects']
    const isFull = room.used >= Math.min(MISSES_MAX.all, this.size + MISSES_MAX.extra)
    if (isFull) room.hasDropped = true
    else room.used++
    return !isFull
  }

  /** Groups similar routes, and then keeps those with the largest share of the requests, the failures or the time. */
  shrink(sizeMax: number): void {
    for (const [pattern, routes] of this.#siblings()) {
      const left = routes.filter(([route]) => this.#routes.has(route))
      if (left.length < SIBLINGS_MIN && !this.#routes.has(pattern)) continue
      const total = sumOf([...left, [pattern, this.#routes.get(pattern) ?? noRouteTraffic()]])
      for (const [route, traffic] of left) if (shareOf(traffic, total) < SHARE_MIN) this.#move(route, pattern)
    }
    if (this.size <= sizeMax) return
    const total = sumOf(this.entries())
    const ranked = this.entries().sort(([, a], [, b]) => shareOf(b, total) - shareOf(a, total))
    for (const [route] of ranked.slice(Math.max(0, sizeMax - 1))) this.#move(route, OTHER_ROUTES)
  }

  /** Returns the routes by each pattern that has `*` for one of their segments. */
  #siblings(): Map<string, RouteCounts> {
    const siblings = new Map<string, RouteCounts>()
    for (const entry of this.#routes) {
      const parts = entry[0].split('/')
      for (const [index, part] of parts.entries()) {
        if (index === 0 || part === '' || part.startsWith('*')) continue
        const pattern = parts.with(index, '*').join('/')
        if (!siblings.get(pattern)?.push(entry)) siblings.set(pattern, [entry])
      }
    }
    return siblings
  }

  #move(from: string, to: string): void {
    const traffic = this.#routes.get(from) as RouteTraffic
    this.#routes.delete(from)
    this.#add(to, traffic)
  }

  #add(route: string, traffic: RouteTraffic): void {
    const sum = addTo(this.#routes.get(route) ?? noRouteTraffic(), traffic)
    this.#routes.set(route, sum)
    if (this.#keepsPercentiles) addHistogram((sum.fineDurations ??= []), traffic.fineDurations)
    if (!this.#keepsClients) return

    for (const [client, failures] of traffic.failedClients ?? []) addFailedClient(sum, client, failures)
  }
}

function addTo(
  sum: RouteTraffic,
  { requests, failures, successes, clientErrors, durationMsTotal, durations }: RouteTraffic,
): RouteTraffic {
  sum.requests += requests
  sum.failures += failures
  sum.successes += successes
  sum.clientErrors += clientErrors
  sum.durationMsTotal += durationMsTotal
  sum.durations.forEach((count, at) => (sum.durations[at] = count + (durations[at] ?? 0)))
  return sum
}

export function sumOf(counts: RouteCounts): RouteTraffic {
  return counts.reduce((sum, [, traffic]) => addTo(sum, traffic), noRouteTraffic())
}

function shareOf(part: RouteTraffic, total: RouteTraffic): number {
  return Math.max(
    part.requests / total.requests,
    part.failures / (total.failures || 1),
    part.durationMsTotal / (total.durationMsTotal || 1),
  )
}
