import type { ApiLogLine } from '../../../src/api/types.ts'

/** Maximum number of log lines kept in the browser. */
export const LOG_LINES_MAX = 100_000
/** Number of lines to evict at once when the buffer is full. Evicting in batches keeps the cost per line low. */
const CUT = 10_000

/** Holds the newest `LOG_LINES_MAX` log lines, deduplicated and sorted by time. Lines arrive from the server in bursts. */
export class LogBuffer {
  #lines: ApiLogLine[] = []
  readonly #keys = new Set<string>()
  #version = 0

  /** The lines, oldest first. This is the buffer's internal array: do not modify it, and read it again when `version` changes. */
  get lines(): readonly ApiLogLine[] {
    return this.#lines
  }

  /** Increases with every change. */
  get version(): number {
    return this.#version
  }

  /** @returns the number of new lines */
  add(lines: readonly ApiLogLine[]): number {
    const fresh: ApiLogLine[] = []
    for (const line of lines) {
      const key = keyOf(line)
      if (this.#keys.has(key)) continue
      this.#keys.add(key)
      fresh.push(line)
    }
    if (fresh.length === 0) return 0
    fresh.sort(byTime)
    const last = this.#lines.at(-1)
    const isNewer = last === undefined || byTime(last, fresh[0] as ApiLogLine) <= 0
    if (isNewer) for (const line of fresh) this.#lines.push(line)
    else this.#lines = [...this.#lines, ...fresh].sort(byTime)
    if (this.#lines.length > LOG_LINES_MAX + CUT) {
      const cut = this.#lines.length - LOG_LINES_MAX
      for (const line of this.#lines.slice(0, cut)) this.#keys.delete(keyOf(line))
      this.#lines = this.#lines.slice(cut)
    }
    this.#version++
    return fresh.length
  }

  clear(): void {
    this.#lines = []
    this.#keys.clear()
    this.#version++
  }
}

/** Returns a unique key for a line: its sequence number or, if it has none, its content. */
export function keyOf(line: ApiLogLine): string {
  return line.seq === undefined
    ? `${line.node_id} ${line.timestamp} ${line.logger_name} ${line.message}`
    : `${line.node_id} ${line.seq}`
}

/**
 * Compares log lines, oldest first. ISO 8601 times in UTC sort as strings. Within a millisecond, each node's lines stay together and in order,
 * so that stack traces are not interleaved.
 */
export function byTime(a: ApiLogLine, b: ApiLogLine): number {
  if (a.timestamp !== b.timestamp) return a.timestamp < b.timestamp ? -1 : 1
  if (a.node_id !== b.node_id) return a.node_id < b.node_id ? -1 : 1
  return (a.seq ?? 0) - (b.seq ?? 0)
}
