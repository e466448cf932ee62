import { join } from 'node:path'
import type { Files, OpenFile } from '../../base/files.ts'
import { decodeRecord, encodeRecord, RECORD_HEADER_BYTES, type SpoolRecord } from './spool-record.ts'

/** One file of the spool. */
interface Segment {
  path: string
  /** ID of the node process that wrote the segment. */
  epoch: string
  /** Sequence number of the segment's first line. */
  first: number
  bytes: number
}

const NAME = /^(\d{16})-([\da-f]{16})\.log$/
const READ_BYTES = 512 * 1_024

/** Consecutive lines. */
export interface StoredLines {
  epoch: string
  first: number
  lines: string[]
}

/**
 * The spool's files, used as a queue. Lines are appended to the newest file, and are read and deleted starting with the oldest file.
 * Consecutive lines from one node process may span several files.
 */
export class SpoolSegments {
  readonly #files: Files
  readonly #directory: string
  readonly #epoch: string
  /** The segments, sorted by sequence number. While `#current` is open, new lines are written to the last segment. */
  #segments: Segment[] = []
  #current: OpenFile | undefined
  /** Where the next read resumes, to avoid rereading a segment from the start. */
  #readAt: { segment: Segment; offset: number; first: number } | undefined

  constructor(files: Files, directory: string, epoch: string) {
    this.#files = files
    this.#directory = directory
    this.#epoch = epoch
  }

  get bytes(): number {
    return this.#segments.reduce((sum, segment) => sum + segment.bytes, 0)
  }

  /** Sequence number of the oldest stored line. */
  get first(): number | undefined {
    return this.#segments[0]?.first
  }

  get currentBytes(): number {
    return this.#current ? (this.#segments.at(-1)?.bytes ?? 0) : 0
  }

  /**
   * Loads the segments left on disk before the restart.
   * @returns the sequence number of the last line, or 0 if there is none
   */
  async open(): Promise<number> {
    await this.#files.makeDirectory(this.#directory)
    for (const name of await this.#files.list(this.#directory)) {
      const [, first, epoch] = NAME.exec(name) ?? []
      if (first === undefined || epoch === undefined) continue
      const path = join(this.#directory, name)
      const facts = await this.#files.facts(path)
      if (facts) this.#segments.push({ path, epoch, first: Number(first), bytes: facts.sizeBytes })
    }
    this.#segments.sort((a, b) => a.first - b.first)
    let number = 0
    for (let last = this.#segments.at(-1); last; last = this.#segments.at(-1)) {
      number = Math.max(number, await this.#lastLineOf(last))
      if (number >= last.first) break
      // A power cut left the first record incomplete. Delete the file, because the next segment will start at the same sequence number.
      this.#segments.pop()
      await this.#files.remove(last.path).catch(() => {})
    }
    return number
  }

  /** Appends one record, starting a new file if none is open. A failure leaves at most one partly written record. */
  async append(first: number, lines: readonly string[]): Promise<void> {
    const file = (this.#current ??= await this.#begin(first))
    const segment = this.#segments.at(-1) as Segment
    const record = encodeRecord(first, lines)
    await file.write(segment.bytes, record)
    segment.bytes += record.byteLength
  }

  async sync(): Promise<void> {
    await this.#current?.sync()
  }

  /** Closes the current file, so that the next append starts a new one. */
  async closeCurrent(): Promise<void> {
    const file = this.#current
    this.#current = undefined
    await file?.close()
  }

  /** Deletes each closed file that has no lines after sequence number `seq`. `last` is the sequence number of the last line written. */
  async removeUpTo(seq: number, last: number): Promise<void> {
    while (this.#segments.length > 0) {
      const next = this.#segments[1]
      const segmentLast = next ? next.first - 1 : last
      if (segmentLast > seq) return
      if (!next && this.#current) return
      await this.#removeFirst()
    }
  }

  /** Frees space by deleting the oldest closed file, even if its lines have not been acknowledged. @returns whether there was such a file */
  async dropOldest(): Promise<boolean> {
    if (this.#segments.length - (this.#current ? 1 : 0) < 1) return false
    await this.#removeFirst()
    return true
  }

  /**
   * Stops tracking files that were deleted externally. If the open file is among them, the next append starts a new one.
   * @returns the number of deleted files
   */
  async untrackDeleted(): Promise<number> {
    const deleted = new Set<Segment>()
    await Promise.all(
      this.#segments.map(async (segment) => {
        const facts = await this.#files.facts(segment.path).catch(() => 'unknown')
        if (!facts) deleted.add(segment)
      }),
    )
    const held = this.#segments.length
    const isCurrentDeleted = this.#current !== undefined && deleted.has(this.#segments.at(-1) as Segment)
    this.#segments = this.#segments.filter((segment) => !deleted.has(segment))
    if (isCurrentDeleted) await this.closeCurrent().catch(() => {})
    return held - this.#segments.length
  }

  /**
   * Reads consecutive lines starting at or after number `from`, up to the limits.
   * @returns undefined if there are none
   */
  async read(from: number, { linesMax, charactersMax }: BatchLimits): Promise<StoredLines | undefined> {
    // Iterate over a clone, because another reader's progress may remove segments in the meantime.
    for (const segment of this.#segments.slice(Math.max(0, this.#indexOf(from)))) {
      const found = await this.#readSegment(segment, from, { linesMax, charactersMax })
      if (found) return found
    }
    return undefined
  }

  /** Returns the index of the last segment that may contain `from`, or of the first segment after it. */
  #indexOf(from: number): number {
    const after = this.#segments.findIndex((segment) => segment.first > from)
    if (after === 0) return 0
    return after < 0 ? this.#segments.length - 1 : after - 1
  }

  async #readSegment(segment: Segment, from: number, limits: BatchLimits): Promise<StoredLines | undefined> {
    const known = this.#readAt
    // The caller may request unacknowledged lines a second time, in which case the saved position cannot be used.
    const resumed = known?.segment === segment && from >= known.first ? known.offset : 0
    const found: StoredLines = { epoch: segment.epoch, first: 0, lines: [] }
    let characters = 0
    for await (const { record, offset } of this.#records(segment, resumed)) {
      if (record.first + record.lines.length <= from) continue
      if (found.lines.length === 0) found.first = Math.max(from, record.first)
      else if (record.first !== found.first + found.lines.length) return found
      this.#readAt = { segment, offset, first: record.first }
      for (const line of record.lines.slice(Math.max(0, from - record.first))) {
        characters += line.length
        const isFull = found.lines.length >= limits.linesMax || characters > limits.charactersMax
        if (isFull && found.lines.length > 0) return found
        found.lines.push(line)
      }
    }
    return found.lines.length > 0 ? found : undefined
  }

  /** Yields the valid records starting at `offset`. */
  async *#records(segment: Segment, offset: number): AsyncGenerator<{ record: SpoolRecord; offset: number }> {
    const file = await this.#files.open(segment.path, 'r')
    try {
      // Lines appended during this read are left for the next read.
      const end = segment.bytes
      let at = offset
      let length = READ_BYTES
      while (at + RECORD_HEADER_BYTES <= end) {
        const bytes = await file.read(at, Math.min(length, end - at))
        let used = 0
        for (;;) {
          const record = decodeRecord(bytes, used)
          if (!record) return
          if ('needsBytes' in record) {
            // A record that extends past the end of the file was only partly written.
            if (at + used + record.needsBytes > end) return
            length = Math.max(READ_BYTES, record.needsBytes)
            break
          }
          yield { record, offset: at + used }
          used += record.bytes
        }
        at += used
      }
    } finally {
      await file.close()
    }
  }

  async #lastLineOf(segment: Segment): Promise<number> {
    let last = segment.first - 1
    for await (const { record } of this.#records(segment, 0)) last = record.first + record.lines.length - 1
    return last
  }

  async #begin(first: number): Promise<OpenFile> {
    const path = join(this.#directory, `${String(first).padStart(16, '0')}-${this.#epoch}.log`)
    // The directory may have been deleted since startup.
    await this.#files.makeDirectory(this.#directory)
    const file = await this.#files.open(path, 'rw')
    // Truncate the file, because its name is reused if the first write to it failed.
    await file.truncate(0)
    if (this.#segments.at(-1)?.path === path) this.#segments.pop()
    this.#segments.push({ path, epoch: this.#epoch, first, bytes: 0 })
    return file
  }

  async #removeFirst(): Promise<void> {
    const segment = this.#segments.shift() as Segment
    if (this.#readAt?.segment === segment) this.#readAt = undefined
    // If deletion fails, the file is found again at the next startup.
    await this.#files.remove(segment.path).catch(() => {})
  }
}

export interface BatchLimits {
  linesMax: number
  charactersMax: number
}
