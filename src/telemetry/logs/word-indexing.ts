import { type Clock, delay } from '../../base/time.ts'
import type { LogDatabase } from './log-database.ts'

/** Indexing waits until there are this many new lines, because scanning a smaller number of lines is as fast as using the index. */
const INDEX_LINES_MIN = 5_000
/** The delay between steps is a multiple of the previous step's duration, up to a maximum. */
const STEP_DELAY = { times: 2, msMax: 250 }

interface WordIndexingNeeds {
  clock: Clock
  database: Pick<LogDatabase, 'reader'>
  /** Cursor of the latest line. */
  latest: () => number
  /** Whether lines are being stored. Writes take priority over indexing. */
  isStoring: () => boolean
  /** Aborts when the store stops. */
  signal: AbortSignal
}

/** Updates the word index in small steps, so that queries can run in between. */
export class WordIndexing {
  readonly #needs: WordIndexingNeeds
  #indexedTo = 0
  #indexing: Promise<void> | undefined

  constructor(needs: WordIndexingNeeds) {
    this.#needs = needs
  }

  /** Resolves when no step is in progress. */
  get settled(): Promise<void> {
    return this.#indexing ?? Promise.resolve()
  }

  /** Call this after storing lines, so that they are indexed. */
  update(): void {
    if (this.#needs.latest() - this.#indexedTo <= INDEX_LINES_MIN) return
    this.#indexing ??= this.#indexAll()
      // Ignore the error: searches without the index are slow but still correct, and the next query reports the failure.
      .catch(() => {})
      .finally(() => {
        this.#indexing = undefined
      })
  }

  async #indexAll(): Promise<void> {
    const { clock, database, latest, isStoring, signal } = this.#needs
    for (let isDone = false; !isDone && !signal.aborted; ) {
      const reader = await database.reader()
      const upTo = latest()
      const beganMs = clock.nowMs()
      isDone = !(await reader.ask('index', null))
      if (isDone) this.#indexedTo = upTo
      else if (isStoring())
        await delay(clock, Math.min((clock.nowMs() - beganMs) * STEP_DELAY.times, STEP_DELAY.msMax), signal)
    }
  }
}
