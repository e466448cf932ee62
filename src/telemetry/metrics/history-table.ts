import { Listeners } from '../../base/async/listeners.ts'
import { MetricHistory, type PersistedRing, type MetricKind, REPORTS } from './metric-history.ts'
import type { MetricRow, MetricValues } from './metric-ring.ts'
import { largestShare } from '../../base/services/fair-share.ts'

/** A row that belongs to a named node or service. */
interface NamedRow extends MetricRow {
  name: string
}

/** Restores a row that was saved before the restart. Rows must arrive oldest first, with all hourly rows before the per-minute rows. */
export type RestoreRow = (ring: PersistedRing, row: NamedRow) => void

/** When the table is full, a history may be evicted if it has received no samples for this long. */
const OUTDATED_MS = 3_600_000
/** After this long, even a project with fewer histories loses it. */
const ABANDONED_MS = 7 * 24 * 3_600_000

/**
 * A coordinator's metric histories for up to `namesMax` nodes or services, keyed by name. Queries are served from memory; `MetricStore`
 * persists the data.
 */
export class HistoryTable<Point> {
  readonly kind: MetricKind<Point>
  readonly #namesMax: number
  readonly #byName = new Map<string, MetricHistory<Point>>()
  readonly #clearListeners = new Listeners<[name: string | undefined]>()
  #readPast: ((restore: RestoreRow) => Promise<void>) | undefined
  #restoring: Promise<void> | undefined

  readonly #projectsNow: () => (name: string) => string
  /** The projects that found no room for their samples of one moment. */
  #refused = { timeMs: 0, projects: new Set<string>(), projectOf: (name: string) => name }

  /** @param projectsNow returns a function that gives a name's project. By default, each name counts separately. */
  constructor(kind: MetricKind<Point>, namesMax: number, projectsNow = () => (name: string) => name) {
    this.#projectsNow = projectsNow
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

  /** Adds a sample. If the table is full, a new name replaces an outdated one, or one of a project that has more. */
  add(name: string, timeMs: number, values: MetricValues): void {
    let history = this.#byName.get(name)
    if (!history) {
      if (!this.#makeRoom(name, timeMs)) return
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
      // A name that is sampled now has already been given room.
      if (!history && !this.#byName.has(name) && past.size >= this.#namesMax) return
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

  #makeRoom(name: string, timeMs: number): boolean {
    if (this.#byName.size < this.#namesMax) return true
    if (this.#refused.timeMs !== timeMs) this.#refused = { timeMs, projects: new Set(), projectOf: this.#projectsNow() }
    const { projects: refused, projectOf } = this.#refused
    const project = projectOf(name)
    if (refused.has(project)) return false
    const held = [...this.#byName]
      .map(([each, { newestMs }]) => ({ name: each, project: projectOf(each), idleMs: timeMs - newestMs }))
      .sort((a, b) => b.idleMs - a.idleMs)
    const own = held.filter((each) => each.project === project)
    const largest = largestShare(held, (each) => [each.project])
    const evicted =
      held.find(({ idleMs }) => idleMs > ABANDONED_MS) ??
      largest.find(({ idleMs }) => idleMs > OUTDATED_MS) ??
      (largest.length > own.length + 1 ? largest.at(-1) : own.find(({ idleMs }) => idleMs > OUTDATED_MS))
    if (!evicted) refused.add(project)
    return evicted !== undefined && this.#byName.delete(evicted.name)
  }
}
