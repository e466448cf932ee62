import { addHistogram, countOf } from '../../base/duration-histogram.ts'
import { HOUR_MS, MINUTE_MS } from '../../base/time.ts'
import { OTHER_ROUTES } from '../contract/route-traffic.ts'
import type { HostWaits, RouteWaits } from '../contract/route-waits.ts'
import { SLOW_ROUTES_MAX, slowestFirst, type SlowRoute } from '../contract/slow-routes.ts'
import { isSlowReport, SlowStreak, type Verdicts } from './slow-streak.ts'
import { WatchedRoute } from './watched-route.ts'

/** Further routes in one folder are watched together, as in `/blog/*`, because each is too rare to have a past. */
const SIBLINGS_MAX = 20
const SWEEP_EVERY_MS = 10 * MINUTE_MS
/** The host's usual rate is the mean over about this time. */
const RATE_SPAN_MS = HOUR_MS
/** A long poll that has always had news looks like a fast route until its first silence, so its name has to tell. */
const LONG_POLL = /long[-_]?poll|\/poll(ing)?$|\/(socket\.io|engine\.io|sockjs|cometd|signalr|message-bus)(\/|$)/i

/** Finds the routes of one host that are much slower than in their own past. */
export class HostSlowdowns {
  readonly #routes = new Map<string, WatchedRoute>()
  readonly #active = new Set<WatchedRoute>()
  readonly #folderSizes = new Map<string, number>()
  /** Adds up all routes, because on a quiet site none of them has enough requests alone. */
  #streak: SlowStreak | undefined
  readonly #firstMs: number
  #lastMs: number
  #sweptMs: number
  #usualRate = 0

  constructor(nowMs: number) {
    this.#firstMs = this.#lastMs = this.#sweptMs = nowMs
  }

  /** Takes each report of the gateway process, even an empty one. */
  add(report: HostWaits, routesMax: number, nowMs: number): void {
    const host = { nowMs, isSlow: this.#streak?.isConfirmed ?? false, usualRate: this.#usualRate }
    const sum: Verdicts = { requests: 0, slow: 0, expectedSlow: 0, unanswered: 0 }
    for (const [route, waits] of this.#assign(report, routesMax, nowMs)) {
      const verdicts = route.add(waits, host)
      if (verdicts) addVerdicts(sum, verdicts)

      if (route.isActive) this.#active.add(route)
      else this.#active.delete(route)
    }

    if (isSlowReport(sum)) this.#streak ??= new SlowStreak(nowMs)
    this.#streak?.add(sum, nowMs)
    if (this.#streak?.hasEnded(nowMs)) this.#streak = undefined

    this.#updateRate(report, nowMs)
    if (nowMs - this.#sweptMs >= SWEEP_EVERY_MS) this.#sweep(routesMax, nowMs)
  }

  list(nowMs: number): SlowRoute[] {
    // Nothing is known while the gateway process sends no reports.
    if (this.#active.size === 0 || nowMs - this.#lastMs > MINUTE_MS) return []

    const slow = [...this.#routes].flatMap(([route, watched]) => {
      const slowdown = watched.slowdown(nowMs, this.#streak?.isConfirmed ?? false)
      return slowdown ? { route, ...slowdown } : []
    })
    return slow.sort(slowestFirst).slice(0, SLOW_ROUTES_MAX)
  }

  #assign(report: HostWaits, routesMax: number, nowMs: number): Map<WatchedRoute, RouteWaits> {
    const assigned = new Map<WatchedRoute, RouteWaits>()
    for (const route of this.#active) assigned.set(route, { ended: [], open: [] })

    for (const [name, { ended, open }] of report) {
      if (LONG_POLL.test(name)) continue

      const route = this.#routes.get(name) ?? this.#admit(name, routesMax, nowMs)
      const waits = assigned.get(route) ?? { ended: [], open: [] }
      assigned.set(route, waits)
      addHistogram(waits.ended, ended)
      addHistogram(waits.open, open)
    }
    return assigned
  }

  /** Starts to watch a route, or returns the wider one that stands for it. */
  #admit(name: string, routesMax: number, nowMs: number): WatchedRoute {
    const folder = folderOf(name)
    let key = (this.#folderSizes.get(folder) ?? 0) < SIBLINGS_MAX ? name : folder
    if (!this.#routes.has(key) && this.#routes.size >= routesMax) key = OTHER_ROUTES

    const known = this.#routes.get(key)
    if (known) return known

    const route = new WatchedRoute(nowMs)
    this.#routes.set(key, route)
    this.#countInFolder(key)
    return route
  }

  #countInFolder(name: string): void {
    const folder = folderOf(name)
    this.#folderSizes.set(folder, (this.#folderSizes.get(folder) ?? 0) + 1)
  }

  #updateRate(report: HostWaits, nowMs: number): void {
    const elapsedMs = nowMs - this.#lastMs
    this.#lastMs = nowMs
    if (elapsedMs === 0) return

    const requests = report.reduce((sum, [, { ended }]) => sum + countOf(ended), 0)
    const weight = Math.min(1, elapsedMs / Math.min(RATE_SPAN_MS, nowMs - this.#firstMs))
    this.#usualRate += weight * ((1_000 * requests) / elapsedMs - this.#usualRate)
  }

  /** Evicts the unused routes, and the newest ones if the host's share has shrunk. */
  #sweep(routesMax: number, nowMs: number): void {
    this.#sweptMs = nowMs
    this.#folderSizes.clear()

    let count = 0
    for (const [name, route] of this.#routes) {
      if (route.isUnused(nowMs) || (count++ > routesMax && !route.isActive)) this.#routes.delete(name)
      else this.#countInFolder(name)
    }
  }
}

function folderOf(route: string): string {
  return `${route.slice(0, route.lastIndexOf('/') + 1)}*`
}

function addVerdicts(sum: Verdicts, { requests, slow, expectedSlow, unanswered }: Verdicts): void {
  sum.requests += requests
  sum.slow += slow
  sum.expectedSlow += expectedSlow
  sum.unanswered += unanswered
}
