import { Listeners } from '../../base/async/listeners.ts'
import { MetricHistory, type PersistedRing, type MetricKind, REPORTS } from './metric-history.ts'
import type { MetricRow, MetricValues } from './metric-ring.ts'

/** A row that belongs to a named node or service. */
interface NamedRow extends MetricRow {
  name: string
}

/** Restores a row that was saved before the restart. Rows must arrive oldest first, with all hourly rows before the per-minute rows. */
export type RestoreRow = (ring: PersistedRing, row: NamedRow) => void

/** When the table is full, a history may be evicted if it has received no samples for this long. */
const OUTDATED_MS = 3_600_000

/**
 * A coordinator's metric histories for up to `namesMax` nodes or services, keyed by name. Queries are served from memory; `createMetricStore`
 * persists the data.
 */
export class HistoryTable<Point> {
  readonly kind: MetricKind<Point>
  readonly #namesMax: number
  readonly #byName = new Map<string, MetricHistory<Point>>()
  readonly #clearListeners = new Listeners<[name: string | undefined]>()
  #readPast: ((restore: RestoreRow) => Promise<void>) | undefined
  #restoring: Promise<void> | undefined

  constructor(kind: MetricKind<Point>, namesMax: number) {
    this.kind = kind
    this.#namesMax = namesMax
  }

  /** Bytes of memory in use. */
  get bytes(): number {
    return [...this.#byName.values()].reduce((sum, { bytes }) => sum + bytes, 0)
  }

  all(): IterableIterator<[string, MetricHistory<Point>]> {
    return this.#byName.entries()
  }

  get(name: string): MetricHistory<Point> | undefined {
    return this.#byName.get(name)
  }

  /** Adds a sample. A new name is accepted only if there is capacity for it. */
  add(name: string, timeMs: number, values: MetricValues): void {
    let history = this.#byName.get(name)
    if (!history) {
      if (this.#byName.size >= this.#namesMax && !this.#evictOldest(timeMs)) return
      this.#byName.set(name, (history = new MetricHistory(this.kind, REPORTS)))
    }
    history.add(timeMs, values)
  }

  delete(name: string): void {
    this.#byName.delete(name)
  }

  /** Deletes one history or all histories, including their persisted data. */
  async clear(name?: string): Promise<void> {
    await this.restored()
    if (name === undefined) this.#byName.clear()
    else this.#byName.delete(name)
    this.#clearListeners.emit(name)
  }

  /**
   * @param listener called with the name of the cleared history, or undefined if all were cleared
   * @returns a function that unsubscribes the listener
   */
  onClear(listener: (name: string | undefined) => void): () => void {
    return this.#clearListeners.add(listener)
  }

  /**
   * Sets the source of persisted history. Call this once, before the first query.
   * @param read a function that restores the histories saved before the restart. It is called on the first history query and must never
   * reject.
   */
  restoreWith(read: (restore: RestoreRow) => Promise<void>): void {
    this.#readPast = read
  }

  /** Resolves when the persisted histories have been restored. Samples taken in the meantime are appended to them. */
  restored(): Promise<void> {
    return (this.#restoring ??= this.#restore())
  }

  /** Restores the saved histories into a separate map, so that rows stay in order and queries never see a partial history. */
  async #restore(): Promise<void> {
    const past = new Map<string, MetricHistory<Point>>()
    await this.#readPast?.((ring, { name, timeMs, values }) => {
      let history = past.get(name)
      if (!history && past.size >= this.#namesMax) return
      if (!history) past.set(name, (history = new MetricHistory(this.kind, REPORTS)))
      history.restore(ring, timeMs, values)
    })
    for (const [name, history] of past) {
      const existing = this.#byName.get(name)
      if (existing) history.addAll(existing)
      else if (this.#byName.size >= this.#namesMax) continue
      this.#byName.set(name, history)
    }
  }

  #evictOldest(nowMs: number): boolean {
    let oldest: string | undefined
    let oldestMs = nowMs - OUTDATED_MS
    for (const [name, { newestMs }] of this.#byName) {
      if (newestMs >= oldestMs) continue
      oldest = name
      oldestMs = newestMs
    }
    return oldest !== undefined && this.#byName.delete(oldest)
  }
}
