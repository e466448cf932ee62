import type { LogFilter } from '../contract/log-line.ts'
import type { LogEntry } from '../../base/logging/log.ts'
import { MESSAGE_CHARACTERS_MAX } from './limits.ts'
import { lineMatcher } from './line-filter.ts'
import { boundedFields, boundedText, type ShippedLine, traceOf } from './line-text.ts'

/** Average memory budget per line. Most lines need a tenth of this; a line with a stack trace needs all of it. */
export const LINE_BYTES_MEAN = 2_048
/** A page of lines must fit into one message between nodes (8 MiB) and into a reader's memory. */
export const PAGE_BYTES_MAX = 4 * 1_024 * 1_024
/** Estimated memory that each line needs in addition to its strings. This covers the object, its array slot and its number. */
const LINE_BYTES_FIXED = 96

/** A log line written by this node. `traceId` is absent if the line was not written during a call. */
export type RetainedEntry = LogEntry & { traceId?: string }

export interface RetainedLogPage {
  /** Newest first. */
  entries: RetainedEntry[]
  /** Total number of matching lines. */
  total: number
}

export interface LogMemoryOptions {
  /** Maximum number of lines to retain. Fewer lines are retained if their average size exceeds 2 KiB. */
  max: number
  /** Returns the trace ID of the current call. */
  traceId?: () => string | undefined
}

/** A retained line. Its fields are held as a JSON string, which is compact and directly searchable. */
type RetainedLine = ShippedLine & { bytes: number }

/** Ring buffer of one node's most recent log lines. */
export class LogMemory {
  readonly #max: number
  readonly #bytesMax: number
  readonly #traceId: () => string | undefined
  /** Ring buffer in which each line is stored at its line number modulo the capacity. */
  readonly #slots: (RetainedLine | undefined)[] = []
  #oldest = 0
  #next = 0
  #bytes = 0

  constructor({ max, traceId = () => undefined }: LogMemoryOptions) {
    this.#max = max
    this.#traceId = traceId
    this.#bytesMax = max * LINE_BYTES_MEAN
  }

  /** Sink for `createLogger`. Never throws, whatever the entry contains. */
  readonly sink = (entry: LogEntry): void => {
    const line = retainedLine(entry, traceOf(entry, this.#traceId()))
    while (this.#oldest < this.#next && (this.#isFull() || this.#bytes + line.bytes > this.#bytesMax)) {
      this.#dropOldest()
    }
    this.#slots[this.#next % this.#max] = line
    this.#next++
    this.#bytes += line.bytes
  }

  /**
   * Returns a page of the matching lines, skipping the newest `offset` lines. A page holds at most `limit` lines and at most 4 MiB. It always
   * holds at least one line if any remain.
   */
  find(filter: LogFilter, { offset, limit }: { offset: number; limit: number }): RetainedLogPage {
    const matches = lineMatcher(filter)
    const entries: RetainedEntry[] = []
    let total = 0
    let pageBytes = 0
    let isPageOpen = true
    for (const line of this.#newestFirst()) {
      if (!matches(line)) continue
      total++
      if (total <= offset || !isPageOpen) continue
      pageBytes += line.bytes
      isPageOpen = entries.length < limit && (entries.length === 0 || pageBytes <= PAGE_BYTES_MAX)
      if (isPageOpen) entries.push(entryOf(line))
    }
    return { entries, total }
  }

  /** Number of retained lines. */
  get count(): number {
    return this.#next - this.#oldest
  }

  /** Returns the sorted logger names of the retained lines. */
  loggers(): string[] {
    return [...new Set([...this.#newestFirst()].map((line) => line.logger))].sort()
  }

  /** Deletes all lines. @returns the number of lines deleted */
  clear(): number {
    const count = this.#next - this.#oldest
    while (this.#oldest < this.#next) this.#dropOldest()
    return count
  }

  #isFull(): boolean {
    return this.#next - this.#oldest === this.#max
  }

  #dropOldest(): void {
    const slot = this.#oldest % this.#max
    this.#bytes -= (this.#slots[slot] as RetainedLine).bytes
    this.#slots[slot] = undefined
    this.#oldest++
  }

  *#newestFirst(): Generator<RetainedLine> {
    for (let number = this.#next - 1; number >= this.#oldest; number--) {
      yield this.#slots[number % this.#max] as RetainedLine
    }
  }
}

function retainedLine({ timeMs, level, logger, message, fields }: LogEntry, traceId = ''): RetainedLine {
  const text = boundedText(message, MESSAGE_CHARACTERS_MAX)
  const fieldsJson = boundedFields(fields)
  // JavaScript engines use at most two bytes per character.
  const bytes = LINE_BYTES_FIXED + 2 * (logger.length + text.length + fieldsJson.length)
  return { timeMs, level, logger, message: text, fieldsJson, traceId, bytes }
}

function entryOf({ timeMs, level, logger, message, fieldsJson, traceId }: RetainedLine): RetainedEntry {
  const fields = JSON.parse(fieldsJson) as Record<string, unknown>
  return { timeMs, level, logger, message, fields, ...(traceId !== '' && { traceId }) }
}
