import { type Clock, DAY_MS, HOUR_MS, MINUTE_MS } from '../base/time.ts'
import type { HostRoutes, RouteCounts } from './contract/route-traffic.ts'
import { ROUTES_MAX, RouteTable } from './route-table.ts'

/** The hosts of one slot share this many routes. */
const SLOT_ROUTES_MAX = 2_000

interface Tier {
  stepMs: number
  keptMs: number
  /** The table of each host, by the time at which the slot begins. */
  slots: Map<number, Map<string, RouteTable>>
}

/** The routes of a gateway's hosts over the last day, in its node's memory. */
export class RouteHistory {
  readonly #clock: Pick<Clock, 'nowMs'>
  readonly #fine: Tier = { stepMs: 5 * MINUTE_MS, keptMs: HOUR_MS, slots: new Map() }
  readonly #coarse: Tier = { stepMs: HOUR_MS, keptMs: DAY_MS, slots: new Map() }
  /** Since when the gateway has served each host. */
  #hosts = new Map<string, number>()

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock
  }

  /** Evicts all other hosts. */
  setHosts(hosts: ReadonlySet<string>): void {
    for (const host of this.#hosts.keys().filter((each) => !hosts.has(each)))
      for (const slot of [...this.#fine.slots.values(), ...this.#coarse.slots.values()]) slot.delete(host)
    this.#hosts = new Map(hosts.values().map((host) => [host, this.#hosts.get(host) ?? this.#clock.nowMs()]))
  }

  add(report: readonly [host: string, routes: RouteCounts][]): void {
    const nowMs = this.#clock.nowMs()
    for (const { stepMs, keptMs, slots } of [this.#fine, this.#coarse]) {
      const beganMs = nowMs - (nowMs % stepMs)
      for (const atMs of slots.keys()) if (atMs < beganMs - keptMs) slots.delete(atMs)
      const slot = slots.get(beganMs) ?? new Map<string, RouteTable>()
      slots.set(beganMs, slot)
      for (const [host, routes] of report.filter(([each]) => this.#hosts.has(each))) {
        const table = slot.get(host) ?? new RouteTable()
        slot.set(host, table)
        table.add(routes)
      }
      const isFull = slot.values().reduce((sum, { size }) => sum + size, 0) > SLOT_ROUTES_MAX
      const sizeMax = isFull ? Math.min(ROUTES_MAX, Math.ceil(SLOT_ROUTES_MAX / slot.size)) : ROUTES_MAX
      for (const table of slot.values()) if (table.size > sizeMax) table.shrink(sizeMax)
    }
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
}
