import { type Clock, DAY_MS, HOUR_MS, MINUTE_MS } from '../base/time.ts'
import {
  FAILING_ROUTES_MAX,
  type HostRoutes,
  type MissSeries,
  OTHER_ROUTES,
  type RouteCounts,
  type RouteMisses,
  type RouteSlot,
} from './contract/route-traffic.ts'
import type { HostWaits } from './contract/route-waits.ts'
import type { SlowRoute } from './contract/slow-routes.ts'
import { HostSlowdowns } from './slowdowns/host-slowdowns.ts'
import { isWorthKeeping, missSeries, type TimedTable } from './miss-series.ts'
import { ROUTES_MAX, RouteTable } from './route-table.ts'
import { guessProject } from '../base/services/project-index.ts'

/** The hosts share this many baselines, of up to 4 kB each. */
const BASELINES_MAX = 10_000

interface Tier {
  stepMs: number
  keptMs: number
  /** The projects of one slot share this many routes, and their hosts share their part. */
  routesMax: number
  /** The table of each host, by the time at which the slot begins. */
  slots: Map<number, Map<string, RouteTable>>
}

/** The routes of a gateway's hosts over the last day, in its node's memory. */
export class RouteHistory {
  readonly #clock: Pick<Clock, 'nowMs'>
  /** Shows whether failures began with a deploy. */
  readonly #latest: Tier = { stepMs: 5_000, keptMs: 10 * MINUTE_MS, routesMax: 500, slots: new Map() }
  readonly #fine: Tier = { stepMs: 5 * MINUTE_MS, keptMs: 70 * MINUTE_MS, routesMax: 2_000, slots: new Map() }
  readonly #coarse: Tier = { stepMs: HOUR_MS, keptMs: DAY_MS, routesMax: 2_000, slots: new Map() }
  readonly #tiers = [this.#latest, this.#fine, this.#coarse]
  readonly #slowdowns = new Map<string, HostSlowdowns>()
  /** Since when the gateway has served each host. */
  #hosts = new Map<string, number>()
  #services: ReadonlyMap<string, string | undefined> = new Map()

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock
  }

  /** Evicts all other hosts. @param services the service of each host */
  setHosts(hosts: ReadonlySet<string>, services: ReadonlyMap<string, string | undefined> = new Map()): void {
    // The past of another service says nothing about the one that a host routes to now.
    for (const host of this.#slowdowns.keys())
      if (!hosts.has(host) || services.get(host) !== this.#services.get(host)) this.#slowdowns.delete(host)

    this.#services = services
    for (const host of this.#hosts.keys().filter((each) => !hosts.has(each)))
      for (const slot of this.#tiers.flatMap(({ slots }) => [...slots.values()])) slot.delete(host)
    this.#hosts = new Map(hosts.values().map((host) => [host, this.#hosts.get(host) ?? this.#clock.nowMs()]))
  }

  add(
    report: readonly [host: string, routes: RouteCounts][],
    misses: readonly [host: string, misses: RouteMisses[]][] = [],
  ): void {
    const nowMs = this.#clock.nowMs()
    const routesOf = new Map(report)
    const kept = misses.map(([host, ofHost]) => [host, this.#missesToKeep(host, ofHost, routesOf.get(host))] as const)

    for (const { stepMs, keptMs, routesMax, slots } of this.#tiers) {
      const beganMs = nowMs - (nowMs % stepMs)
      for (const atMs of slots.keys()) {
        if (atMs >= beganMs - keptMs) break
        slots.delete(atMs)
      }
      const slot = slots.get(beganMs) ?? new Map<string, RouteTable>()
      slots.set(beganMs, slot)
      const isLatest = slots === this.#latest.slots
      const tableOf = (host: string): RouteTable | undefined => {
        if (!this.#hosts.has(host)) return undefined
        const table = slot.get(host) ?? new RouteTable({ keepsClients: isLatest, keepsPercentiles: !isLatest })
        slot.set(host, table)
        return table
      }
      for (const [host, routes] of report) tableOf(host)?.add(routes)
      for (const [host, ofHost] of kept) tableOf(host)?.addMisses(ofHost)

      const isFull = slot.values().reduce((sum, { size }) => sum + size, 0) > routesMax
      const projects = Map.groupBy(slot, ([host]) => guessProject(this.#services.get(host) ?? ''))
      for (const tables of projects.values()) {
        const sizeMax = isFull ? Math.min(ROUTES_MAX, Math.ceil(routesMax / projects.size / tables.length)) : ROUTES_MAX
        for (const [, table] of tables) if (table.size > sizeMax) table.shrink(sizeMax)
      }
    }
  }

  addWaits(report: readonly [host: string, waits: HostWaits][]): void {
    const nowMs = this.#clock.nowMs()
    const waits = new Map(report)
    for (const host of waits.keys())
      if (this.#hosts.has(host) && !this.#slowdowns.has(host)) this.#slowdowns.set(host, new HostSlowdowns(nowMs))

    const routesMax = Math.min(ROUTES_MAX, Math.ceil(BASELINES_MAX / this.#slowdowns.size))
    for (const [host, slowdowns] of this.#slowdowns) slowdowns.add(waits.get(host) ?? [], routesMax, nowMs)
  }

  /** Returns the routes that are much slower now than in their own past. */
  slow(): [host: string, routes: SlowRoute[]][] {
    const nowMs = this.#clock.nowMs()
    const all = [...this.#slowdowns].map(([host, slowdowns]): [string, SlowRoute[]] => [host, slowdowns.list(nowMs)])
    return all.filter(([, routes]) => routes.length > 0)
  }

  /** Returns the counts over time of the routes that have failed most in the last hour. Times are relative to now, as clocks may differ. */
  failing(host: string): [route: string, slots: RouteSlot[]][] {
    const tables = this.#tablesOf(host)
    const weights = new Map<string, number>()
    for (const { fromMs, table } of tables.filter(({ toMs }) => toMs > -HOUR_MS))
      for (const [route, { failures }] of table.entries())
        if (failures > 0) weights.set(route, (weights.get(route) ?? 0) + failures / (MINUTE_MS - fromMs))
    weights.delete(OTHER_ROUTES)
    const slotsOf = (route: string): RouteSlot[] =>
      tables.flatMap(({ table, ...times }) => {
        const traffic = table.get(route)
        if (!traffic) return []
        const { requests, failures, failedClients } = traffic
        return { ...times, requests, failures, ...(failedClients && { failedClients }) }
      })
    return [...weights]
      .sort(([, a], [, b]) => b - a)
      .slice(0, FAILING_ROUTES_MAX)
      .map(([route]) => [route, slotsOf(route)])
  }

  /** Returns the counts over time of the host's misses. Times are relative to now. */
  misses(host: string): MissSeries[] {
    return missSeries(this.#tablesOf(host))
  }

  /** The range is extended to the beginning of a slot. */
  of(host: string, rangeMs: number): HostRoutes {
    const nowMs = this.#clock.nowMs()
    const { stepMs, slots } = rangeMs <= this.#fine.keptMs ? this.#fine : this.#coarse
    const fromMs = Math.floor((nowMs - rangeMs) / stepMs) * stepMs
    const sum = new RouteTable()
    for (const [atMs, slot] of slots) if (atMs >= fromMs) sum.add(slot.get(host)?.entries() ?? [])
    sum.shrink(ROUTES_MAX)
    return { routes: sum.entries(), spanMs: nowMs - Math.max(fromMs, this.#hosts.get(host) ?? nowMs) }
  }

  #tablesOf(host: string): TimedTable[] {
    const nowMs = this.#clock.nowMs()
    const tables: TimedTable[] = []
    let untilMs = Infinity
    for (const [index, { stepMs, keptMs, slots }] of this.#tiers.entries()) {
      // Each tier takes over where a slot of the next one ends, so that no request is counted twice.
      const nextStepMs = this.#tiers[index + 1]?.stepMs ?? stepMs
      const sinceMs = Math.ceil((nowMs - keptMs) / nextStepMs) * nextStepMs
      for (const [atMs, slot] of slots) {
        const table = atMs >= sinceMs && atMs < untilMs && slot.get(host)
        if (table) tables.push({ fromMs: atMs - nowMs, toMs: atMs + stepMs - nowMs, table })
      }
      untilMs = sinceMs
    }
    return tables
  }

  /** @param routes the host's counts in the same report */
  #missesToKeep(host: string, misses: readonly RouteMisses[], routes: RouteCounts = []): RouteMisses[] {
    const earlier = [...this.#coarse.slots.values()].flatMap((slot) => slot.get(host) ?? [])
    const current = new Map(routes)
    return misses
      .filter((each) => isWorthKeeping(each, earlier))
      .map((each) => ({ successes: current.get(each.route)?.successes ?? 0, ...each }))
  }
}
