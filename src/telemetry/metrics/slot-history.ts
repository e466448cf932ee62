import { MEASURED_METHODS_MAX } from '../../base/cluster/limits.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import type { RequestCounts } from './recent-requests.ts'

const FINE = { stepMs: 5_000, keptMs: 12 * MINUTE_MS }
const COARSE = { stepMs: 5 * MINUTE_MS, keptMs: 70 * MINUTE_MS }
/** A series has up to 160 slots, and takes up to 15 kB. */
const SERIES_MAX = { service: MEASURED_METHODS_MAX, all: 2_000 }

/** Counts over the last hour, in a few named series for each service. They show whether failures began with a change. */
export class SlotHistory {
  /** The service that was counted last comes last. */
  readonly #services = new Map<string, Map<string, RouteSlot[]>>()
  #size = 0

  add(service: string, name: string, timeMs: number, counts: RequestCounts): void {
    const series = this.#services.get(service) ?? new Map<string, RouteSlot[]>()
    this.#services.delete(service)
    this.#services.set(service, series)

    const slots = series.get(name) ?? this.#open(series)
    series.delete(name)
    series.set(name, slots)

    addTo(slots, { ...periodOf(timeMs, FINE.stepMs), ...counts })
    compact(slots, timeMs)
  }

  /** Returns each series of a service, oldest slot first. */
  of(service: string): ReadonlyMap<string, readonly RouteSlot[]> {
    return this.#services.get(service) ?? new Map()
  }

  /** Makes room by evicting what was counted longest ago. */
  #open(series: Map<string, RouteSlot[]>): RouteSlot[] {
    if (series.size >= SERIES_MAX.service) series.delete(series.keys().next().value as string)
    else this.#size++

    for (const [service, { size }] of this.#services) {
      if (this.#size <= SERIES_MAX.all) break
      this.#services.delete(service)
      this.#size -= size
    }
    return []
  }
}

function periodOf(timeMs: number, stepMs: number): Pick<RouteSlot, 'fromMs' | 'toMs'> {
  const fromMs = Math.floor(timeMs / stepMs) * stepMs
  return { fromMs, toMs: fromMs + stepMs }
}

function addTo(slots: RouteSlot[], added: RouteSlot): void {
  const index = slots.findLastIndex(({ fromMs }) => fromMs <= added.fromMs)
  const slot = slots[index]
  if (slot && slot.toMs >= added.toMs) {
    slot.requests += added.requests
    slot.failures += added.failures
  } else {
    slots.splice(index + 1, 0, added)
  }
}

/** Merges the fine slots of each coarse period that has aged, and drops the oldest. */
function compact(slots: RouteSlot[], nowMs: number): void {
  while (slots[0] && slots[0].toMs < nowMs - COARSE.keptMs) slots.shift()

  const agedMs = periodOf(nowMs - FINE.keptMs, COARSE.stepMs).fromMs
  const isAged = ({ fromMs, toMs }: RouteSlot): boolean => toMs <= agedMs && toMs - fromMs === FINE.stepMs
  const end = slots.findIndex(({ toMs }) => toMs > agedMs)
  const last = slots[end - 1]
  if (!last || !isAged(last)) return

  const merged: RouteSlot[] = []
  for (const slot of slots.slice(0, end)) addTo(merged, { ...slot, ...periodOf(slot.fromMs, COARSE.stepMs) })
  slots.splice(0, end, ...merged)
}
