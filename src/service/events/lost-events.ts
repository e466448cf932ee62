import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'

/** Minimum interval between warnings. */
const REPORT_MS = 10_000

/** Counts lost events, and logs the totals by recipient and reason. */
export class LostEvents {
  readonly #clock: Clock
  readonly #log: Logger
  /** Counts not yet logged, by recipient and reason. */
  readonly #unreported = new Map<string, Map<string, number>>()
  #timer: Timer | undefined
  #count = 0

  constructor({ clock, log }: { clock: Clock; log: Logger }) {
    this.#clock = clock
    this.#log = log
  }

  get count(): number {
    return this.#count
  }

  /** @param recipient a local service or another node */
  add(recipient: string, reason: string, events: number): void {
    if (events === 0) return
    this.#count += events
    const reasons = this.#unreported.get(recipient) ?? new Map<string, number>()
    reasons.set(reason, (reasons.get(reason) ?? 0) + events)
    this.#unreported.set(recipient, reasons)
    this.#timer ??= this.#clock.after(REPORT_MS, () => this.report())
  }

  /** Immediately logs the events lost since the last report. */
  report(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const [recipient, reasons] of this.#unreported) {
      for (const [reason, events] of reasons) this.#log.warning('Events dropped', { recipient, events, reason })
    }
    this.#unreported.clear()
  }
}
