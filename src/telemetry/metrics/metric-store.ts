import type { Component } from '../../base/component.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, DAY_MS, HOUR_MS, MINUTE_MS, type Timer } from '../../base/time.ts'
import type { OpenThread, StoreThread } from '../logs/store-thread.ts'
import type { HistoryTable, RestoreRow } from './history-table.ts'
import type { PersistedRing } from './metric-history.ts'
import type { MetricCalls, MetricColumns, MetricSubject } from './thread/metric-table.ts'

export interface MetricStoreNeeds {
  clock: Clock
  log: Logger
  openThread: OpenThread
  histories: Readonly<Record<MetricSubject, StoredHistories>>
}

type StoredHistories = Pick<HistoryTable<unknown>, 'kind' | 'all' | 'restoreWith' | 'restored' | 'onClear'>

const WRITE_EVERY_MS = MINUTE_MS

/** Rows are retained for as long as graphs show them. With 1,000 nodes, the per-minute rows take about 80 MB and the hourly rows 40 MB. */
const RINGS: readonly { ring: PersistedRing; rowMs: number; keptMs: number }[] = [
  // Restore the hourly rows first. The per-minute rows then fill in the hour during which the node stopped.
  { ring: 'hours', rowMs: HOUR_MS, keptMs: 30 * DAY_MS },
  { ring: 'minutes', rowMs: MINUTE_MS, keptMs: DAY_MS },
]
/** Maximum number of rows per request. A request of this size occupies the shared thread for a few milliseconds. */
const ROWS_MAX = 2_000

/** The histories of one kind (such as nodes or services), and how much of them has been written. */
interface StoredSubject {
  subject: MetricSubject
  histories: StoredHistories
  /** Rows that start before this time have been written. */
  writtenToMs: Record<PersistedRing, number>
  /** The names whose rows must be deleted. An `undefined` entry stands for all names. */
  cleared: Set<string | undefined>
}

/**
 * Persists a coordinator's metric histories by writing the completed rows every minute. After a restart, the histories are loaded on the first
 * query or before the first write. A power cut loses only a few points. A disk failure is logged once, and pending rows are written when the
 * disk recovers.
 */
export class MetricStore implements Component {
  readonly name = 'metric-store'
  readonly #needs: MetricStoreNeeds
  readonly #directory: string
  readonly #log: Logger
  #subjects: StoredSubject[] = []
  #timer: Timer | undefined
  #thread: Promise<StoreThread<MetricCalls>> | undefined
  #threadUsers = 0
  #hasRead = false
  #writing: Promise<void> | undefined
  #isFailing = false
  #isDamaged = false
  #unsubscribe: (() => void)[] = []

  constructor(needs: MetricStoreNeeds, { directory }: { directory: string }) {
    this.#needs = needs
    this.#directory = directory
    this.#log = needs.log.child('Metrics')
  }

  async start(_signal: AbortSignal): Promise<void> {
    const { clock, histories } = this.#needs
    const nowMs = clock.wallMs()
    this.#subjects = (['nodes', 'services', 'usage', 'hosts'] as const).map((subject) => ({
      subject,
      histories: histories[subject],
      writtenToMs: { hours: periodOf(nowMs, HOUR_MS), minutes: periodOf(nowMs, MINUTE_MS) },
      cleared: new Set(),
    }))
    for (const stored of this.#subjects) {
      stored.histories.restoreWith((restore) => this.#read(stored, restore))
      const unsubscribe = stored.histories.onClear((name) => {
        stored.cleared.add(name)
        void this.#write()
      })
      this.#unsubscribe.push(unsubscribe)
    }
    this.#timer = clock.every(WRITE_EVERY_MS, () => void this.#write())
  }

  async stop(): Promise<void> {
    if (!this.#timer) return
    this.#timer.cancel()
    this.#timer = undefined
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    await this.#writing
    // If the database was never loaded, the node ran too briefly to have complete rows, so skip the final write.
    if (this.#hasRead) await this.#write({ isLast: true })
  }

  /** Never rejects. If the database is unavailable, the graphs start empty. */
  async #read({ subject, histories }: StoredSubject, restore: RestoreRow): Promise<void> {
    this.#hasRead = true
    const nowMs = this.#needs.clock.wallMs()
    const valuesPerRow = histories.kind.fields.count
    try {
      await this.#inThread(async (thread) => {
        for (const { ring, rowMs, keptMs } of RINGS) {
          for (let fromMs = nowMs - keptMs; ; ) {
            const columns = await thread.ask('read', { subject, ring, fromMs, nowMs })
            const lastMs = columns.timesMs.at(-1)
            if (lastMs === undefined) break
            restoreColumns(columns, valuesPerRow, (row) => restore(ring, row))
            fromMs = lastMs + rowMs
          }
        }
      })
    } catch (error) {
      this.#report(error)
    }
  }

  /** Runs one write at a time. Never rejects. */
  #write({ isLast = false } = {}): Promise<void> {
    this.#writing ??= this.#writeAll(isLast).finally(() => (this.#writing = undefined))
    return this.#writing
  }

  async #writeAll(isLast: boolean): Promise<void> {
    await Promise.all(this.#subjects.map(({ histories }) => histories.restored()))
    const nowMs = this.#needs.clock.wallMs()
    try {
      await this.#inThread(async (thread) => {
        for (const stored of this.#subjects) {
          await clearRows(thread, stored)
          for (const { ring, rowMs, keptMs } of RINGS) {
            // At shutdown, also write the incomplete minute. The incomplete hour is rebuilt from the per-minute rows after the restart.
            const toMs = isLast && ring === 'minutes' ? nowMs : periodOf(nowMs, rowMs)
            await writeRows(thread, stored, { ring, toMs, keepFromMs: nowMs - keptMs })
          }
        }
      })
      if (this.#isFailing) this.#log.info('Metric history writes resumed')
      this.#isFailing = false
    } catch (error) {
      this.#report(error)
    }
  }

  /** Runs a task in the database thread, and releases the thread afterwards. */
  async #inThread(task: (thread: StoreThread<MetricCalls>) => Promise<void>): Promise<void> {
    this.#threadUsers++
    this.#thread ??= this.#open()
    try {
      await task(await this.#thread)
    } catch (error) {
      this.#isDamaged ||= codeOf(error) === 'P2P_STORAGE_DAMAGED'
      throw error
    } finally {
      if (--this.#threadUsers === 0) {
        const thread = this.#thread
        this.#thread = undefined
        await thread?.then(
          (opened) => opened.end(),
          () => {},
        )
      }
    }
  }

  async #open(): Promise<StoreThread<MetricCalls>> {
    const thread = this.#needs.openThread<MetricCalls>('metrics', this.#directory)
    try {
      await thread.ask('open', { directory: this.#directory, isDamaged: this.#isDamaged })
      this.#isDamaged = false
      return thread
    } catch (error) {
      await thread.end()
      throw error
    }
  }

  #report(error: unknown): void {
    if (this.#isFailing) return
    this.#isFailing = true
    this.#log.error('Failed to store metric history; holding it in memory until the disk recovers', {
      directory: this.#directory,
      why: messageOf(error),
    })
  }
}

async function clearRows(thread: StoreThread<MetricCalls>, { subject, cleared }: StoredSubject): Promise<void> {
  if (cleared.size === 0) return
  const names = [...cleared]
  const isAll = cleared.has(undefined)
  await thread.ask('clear', { subject, names: isAll ? undefined : names.filter((name) => name !== undefined) })
  for (const name of names) cleared.delete(name)
}

async function writeRows(
  thread: StoreThread<MetricCalls>,
  { subject, histories, writtenToMs }: StoredSubject,
  { ring, toMs, keepFromMs }: { ring: PersistedRing; toMs: number; keepFromMs: number },
): Promise<void> {
  // If the clock was set back, resume from the current time.
  const fromMs = Math.min(writtenToMs[ring], toMs)
  let names: string[] = []
  let times: number[] = []
  let values: number[] = []
  const send = async (): Promise<void> => {
    if (names.length === 0) return
    const rows = { names, timesMs: Float64Array.from(times), values: Float32Array.from(values) }
    names = []
    times = []
    values = []
    await thread.ask('write', { subject, ring, rows, keepFromMs })
  }
  for (const [name, history] of histories.all()) {
    for (const row of history.rows(ring, fromMs)) {
      if (row.timeMs >= toMs) continue
      names.push(name)
      times.push(row.timeMs)
      values.push(...row.values)
    }
    if (names.length >= ROWS_MAX) await send()
  }
  await send()
  writtenToMs[ring] = toMs
}

function restoreColumns(
  { names, timesMs, values }: MetricColumns,
  valuesPerRow: number,
  restore: (row: { name: string; timeMs: number; values: number[] }) => void,
): void {
  names.forEach((name, index) => {
    const row: number[] = []
    for (let field = 0; field < valuesPerRow; field++) row.push(values[index * valuesPerRow + field] as number)
    restore({ name, timeMs: timesMs[index] as number, values: row })
  })
}

function periodOf(timeMs: number, periodMs: number): number {
  return Math.floor(timeMs / periodMs) * periodMs
}
