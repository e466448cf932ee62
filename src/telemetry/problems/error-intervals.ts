import { MINUTE_MS } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { isAppLine, type LogLine, serviceOfLogger } from '../contract/log-line.ts'
import { SLOT_MS } from './comparison.ts'
import { isErrorLine } from './logged-errors.ts'

/** Covers a trial, and as long again before it. */
const KEPT_MS = 22 * MINUTE_MS
const SERVICES_MAX = 2_000

/** Remembers in which intervals each service has logged an error. One failure may write any number of lines. */
export class ErrorIntervals {
  /** The intervals with an error, as multiples of their length. The service that logged last comes last. */
  readonly #services = new Map<string, Set<number>>()

  /** @param line of level `WARNING` or above */
  add(line: LogLine): void {
    const service = serviceOfLogger(line.logger)
    if (service === undefined || !isErrorLine(line) || !isAppLine(line)) return

    const interval = Math.floor(line.timeMs / SLOT_MS)
    const failed = this.#intervalsOf(service)
    if (failed.has(interval)) return

    failed.add(interval)
    for (const each of failed) if (each < interval - KEPT_MS / SLOT_MS) failed.delete(each)
  }

  /** Returns one slot for each complete interval, with one request that has failed if an error was logged. */
  slotsOf(service: string, sinceMs: number, nowMs: number): RouteSlot[] {
    const failed = this.#services.get(service)
    if (!failed?.size) return []

    const slots: RouteSlot[] = []
    // The lines of the last interval may still be on their way.
    const end = Math.floor(nowMs / SLOT_MS) - 1
    for (let interval = Math.ceil(Math.max(sinceMs, nowMs - KEPT_MS) / SLOT_MS); interval < end; interval++) {
      const fromMs = interval * SLOT_MS
      slots.push({ fromMs, toMs: fromMs + SLOT_MS, requests: 1, failures: Number(failed.has(interval)) })
    }
    return slots
  }

  /** Whether a service has logged errors since a time, and none in the minutes before. */
  hasNewError(service: string, sinceMs: number): boolean {
    const failed = [...(this.#services.get(service) ?? [])]
    return failed.length > 0 && failed.every((interval) => (interval + 1) * SLOT_MS > sinceMs)
  }

  #intervalsOf(service: string): Set<number> {
    const known = this.#services.get(service) ?? new Set<number>()
    this.#services.delete(service)
    this.#services.set(service, known)
    if (this.#services.size > SERVICES_MAX) this.#services.delete(this.#services.keys().next().value as string)
    return known
  }
}
