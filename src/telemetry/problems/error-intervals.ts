import { errorLines } from '../../base/services/error-lines.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { type LogLine, serviceOfLogger } from '../contract/log-line.ts'
import { SLOT_MS } from './comparison.ts'

/** Covers a trial, and as long again before it. */
const KEPT_MS = 22 * MINUTE_MS
const SERVICES_MAX = 2_000
/** A warning is searched for an error only up to here, and only so many of one interval are. */
const SEARCHED = { charactersMax: 300, linesMax: 20 }

interface Intervals {
  /** The intervals with an error, as multiples of their length. */
  failed: Set<number>
  searched: { interval: number; lines: number }
}

/** Remembers in which intervals each service has logged an error. One failure may write any number of lines. */
export class ErrorIntervals {
  /** The service that logged last comes last. */
  readonly #services = new Map<string, Intervals>()

  /** @param line of level `WARNING` or above */
  add({ logger, level, message, timeMs }: LogLine): void {
    const service = serviceOfLogger(logger)
    if (service === undefined) return

    const interval = Math.floor(timeMs / SLOT_MS)
    const known = this.#intervalsOf(service)
    if (known.failed.has(interval)) return
    if (known.searched.interval !== interval) known.searched = { interval, lines: 0 }

    // Many apps print their errors to stderr without a level.
    if (level === 'WARNING') {
      if (++known.searched.lines > SEARCHED.linesMax) return
      if (errorLines([message.slice(0, SEARCHED.charactersMax)]).length === 0) return
    }

    known.failed.add(interval)
    for (const each of known.failed) if (each < interval - KEPT_MS / SLOT_MS) known.failed.delete(each)
  }

  /** Returns one slot for each complete interval, with one request that has failed if an error was logged. */
  slotsOf(service: string, sinceMs: number, nowMs: number): RouteSlot[] {
    const failed = this.#services.get(service)?.failed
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
    const failed = [...(this.#services.get(service)?.failed ?? [])]
    return failed.length > 0 && failed.every((interval) => (interval + 1) * SLOT_MS > sinceMs)
  }

  #intervalsOf(service: string): Intervals {
    const known = this.#services.get(service) ?? { failed: new Set(), searched: { interval: 0, lines: 0 } }
    this.#services.delete(service)
    this.#services.set(service, known)
    if (this.#services.size > SERVICES_MAX) this.#services.delete(this.#services.keys().next().value as string)
    return known
  }
}
