import type { SilenceReport } from '../../../base/services/silence.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import {
  type HangHistory,
  type HangVerdict,
  judgeSilence,
  observeSilence,
  type InspectedServer,
} from '../../supervision/hang-verdict.ts'

/** An instance is silent if it does not respond to the probe within this time. */
const PROBE_MS = 2_000
/** An app that has recovered may have lost the first probe, so another is sent this often. */
const REPEAT_PROBE_MS = 15_000
const INSPECT_MS = 4_000
const INSPECTION_MS_MAX = 20_000
/** Most silences end before this, and cost no inspection. */
const INSPECT_AFTER_MS = 8_000
/** The gateways repeat their reports every few seconds, until they hear from the instance. */
const REPORT_TTL_MS = 15_000

export interface HangWatchNeeds {
  clock: Clock
  /** Resolves when the instance responds to a request in any way. It has no time limit. */
  probe(signal: AbortSignal): Promise<void>
  inspect(signal: AbortSignal): Promise<InspectedServer | undefined>
  /** Called when `verdict` may have changed. */
  onChange(): void
}

interface Silence {
  ended: AbortController
  /** Resolves when the first probe has been answered or is overdue. */
  probed: Promise<void>
  isConfirmed: boolean
  expiry?: Timer
  history?: HangHistory
  nextInspectionMs: number
}

/** Examines one port of a running program for as long as gateways report it as silent. Otherwise it does nothing. */
export class HangWatch {
  readonly #needs: HangWatchNeeds
  #silence: Silence | undefined

  constructor(needs: HangWatchNeeds) {
    this.#needs = needs
  }

  get isSilent(): boolean {
    return this.#silence?.isConfirmed ?? false
  }

  get verdict(): HangVerdict | undefined {
    const history = this.#silence?.history
    return history && judgeSilence(history)
  }

  /** Resolves when `isSilent` is up to date. */
  async report(report: SilenceReport): Promise<void> {
    const { clock } = this.#needs
    this.#silence ??= this.#begin()
    const silence = this.#silence
    silence.expiry?.cancel()
    silence.expiry = clock.after(REPORT_TTL_MS, () => this.#end(silence))

    const isDue = report.silentMs >= INSPECT_AFTER_MS && clock.nowMs() >= silence.nextInspectionMs
    if (silence.isConfirmed && isDue) void this.#inspect(silence, report)
    await silence.probed
  }

  stop(): void {
    this.#silence?.expiry?.cancel()
    this.#silence?.ended.abort()
    this.#silence = undefined
  }

  #begin(): Silence {
    const { clock } = this.#needs
    const { promise: probed, resolve } = Promise.withResolvers<void>()
    const silence: Silence = { ended: new AbortController(), probed, isConfirmed: false, nextInspectionMs: 0 }
    const overdue = clock.after(PROBE_MS, () => {
      silence.isConfirmed = true
      resolve()
    })

    // The first probe stays open, so that even a very late response counts.
    this.#probe(silence, silence.ended.signal)
    let latest: AbortController | undefined
    const repeating = clock.every(REPEAT_PROBE_MS, () => {
      latest?.abort()
      latest = new AbortController()
      this.#probe(silence, latest.signal)
    })

    silence.ended.signal.addEventListener('abort', () => {
      overdue.cancel()
      repeating.cancel()
      latest?.abort()
      resolve()
    })
    return silence
  }

  #probe(silence: Silence, signal: AbortSignal): void {
    this.#needs.probe(signal).then(
      () => this.#end(silence),
      // A server whose queue is full accepts no connection, and stays silent.
      () => {},
    )
  }

  #end(silence: Silence): void {
    if (this.#silence !== silence) return

    this.stop()
    this.#needs.onChange()
  }

  /** Never rejects. */
  async #inspect(silence: Silence, report: SilenceReport): Promise<void> {
    const { clock } = this.#needs
    const atMs = clock.nowMs()
    const late = new AbortController()
    const limit = clock.after(INSPECTION_MS_MAX, () => late.abort())
    silence.nextInspectionMs = Number.POSITIVE_INFINITY

    const server = await this.#needs.inspect(late.signal).catch(() => undefined)
    limit.cancel()
    if (this.#silence !== silence) return

    silence.nextInspectionMs = atMs + INSPECT_MS
    silence.history = observeSilence(silence.history, { ...report, atMs, server })
    this.#needs.onChange()
  }
}
