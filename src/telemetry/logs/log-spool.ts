import { toHex } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { LogEntry, Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { textOfEntry } from './line-text.ts'
import { SpoolCursors } from './spool-cursors.ts'
import { SpoolMark } from './spool-mark.ts'
import { type BatchLimits, SpoolSegments, type StoredLines } from './spool-segments.ts'
import { SpoolShares } from './spool-shares.ts'
import { UnsentLines, UNWRITTEN_CHARACTERS_MAX } from './unsent-lines.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import { serviceOfEntry } from '../contract/log-line.ts'
import { RECORD_HEADER_BYTES } from './spool-record.ts'

export interface LogSpoolNeeds {
  clock: Clock
  random: Random
  files: Files
  /** Returns the logger. A getter, because the logger depends on the spool and does not exist yet when the spool is created. */
  log: () => Logger
  /** Returns the trace ID of the current call. */
  traceId?: () => string | undefined
  projects?: KnownProjects
}

export interface LogSpoolOptions {
  /** Directory for the spool's files. If it is undefined, lines are held only in memory. */
  directory: string | undefined
  /** Maximum size on disk. Services lose their new lines before it is reached. Beyond it, the oldest lines are dropped. */
  bytesMax: number
}

/** Consecutive lines, oldest first. */
export interface SpoolBatch {
  /** ID of the node process that numbered the lines. Sequence numbers are unique within one process. */
  epoch: string
  /** Sequence number of the first line. */
  first: number
  /** Number of lines lost immediately before the first line because the spool was full or its disk failed. */
  lost: number
  /** Each line is a serialised JSON object. */
  lines: string[]
}

export interface SpoolStats {
  /** Number of unacknowledged lines, including those on disk. */
  waiting: number
  /** Number of unacknowledged lines not yet written to disk. */
  unwritten: number
  bytesOnDisk: number
  /** Number of unacknowledged lines dropped for lack of space since the node started. */
  lost: number
}

/** Size limit of a single write. */
const RECORD_LIMITS: BatchLimits = { linesMax: Infinity, charactersMax: 256 * 1_024 }
/**
 * How long written lines may wait before they are synced to disk. This limits how many unsent lines can be lost in a power cut. A process
 * crash loses no lines that were already written.
 */
const SYNC_AFTER_MS = 1_000
/** Delay before retrying a failed disk write. */
const RETRY_MS = 5_000
/**
 * Maximum size of a segment (one file of the spool). With small segments, fewer lines are dropped when the spool is full, and acknowledged
 * lines are deleted sooner.
 */
const SEGMENT_BYTES_MAX = 4 * 1_024 * 1_024
const SEGMENTS_MIN = 16
/** The open segment is closed once it exceeds this size and all of its lines are acknowledged. Only a closed segment can be deleted. */
const EMPTY_BYTES_MAX = 256 * 1_024
const EPOCH_BYTES = 8
/** Minimum interval between reports of the lines that services have lost. */
const REPORT_MS = 10_000

/** Queue that holds this node's log lines until the coordinator acknowledges them. Each line has a sequence number. */
export class LogSpool {
  readonly #needs: LogSpoolNeeds
  readonly #options: LogSpoolOptions
  readonly #epoch: string
  readonly #segmentBytesMax: number
  readonly #listeners = new Listeners()
  readonly #memory = new UnsentLines()
  readonly #cursors: SpoolCursors
  readonly #shares: SpoolShares
  /** For each service, the number of dropped lines that have not been reported yet. */
  readonly #dropped = new Map<string, number>()
  #reportTimer: Timer | undefined
  #segments: SpoolSegments | undefined
  #mark: SpoolMark | undefined
  #acknowledged = 0
  /** Sequence number of the next line to be written to disk. */
  #unwritten = 1
  #lost = 0
  #working: Promise<void> | undefined
  #isScheduled = false
  /** Whether a disk failure has been logged and the disk has not recovered yet. */
  #hasFailed = false
  /** Whether writes are paused until the next retry. */
  #isPaused = false
  #isStopped = false
  #retry: Timer | undefined
  #syncTimer: Timer | undefined
  #isSyncDue = false

  constructor(needs: LogSpoolNeeds, options: LogSpoolOptions) {
    this.#needs = needs
    this.#options = options
    this.#cursors = new SpoolCursors(needs.files, options.directory)
    this.#shares = new SpoolShares(needs.projects ?? (() => ProjectIndex.EMPTY))
    this.#epoch = toHex(needs.random.bytes(EPOCH_BYTES))
    this.#segmentBytesMax = Math.min(SEGMENT_BYTES_MAX, Math.ceil(options.bytesMax / SEGMENTS_MIN))
  }

  /** Sink for `createLogger`. Lines are held in memory until `start` is called. */
  readonly sink = (entry: LogEntry): void => {
    const service = serviceOfEntry(entry)
    if (service === undefined || this.#shares.hasRoom(service, this.#capacity))
      return this.#add(textOfEntry(entry, this.#needs.traceId?.()), service)
    this.#lost++
    this.#dropped.set(service, (this.#dropped.get(service) ?? 0) + 1)
  }

  /** How many bytes can wait before the oldest lines are dropped. The margin is for a segment that is partly acknowledged. */
  get #capacity(): number {
    const onDisk = Math.max(this.#options.bytesMax - 2 * this.#segmentBytesMax, 0)
    if (!this.#segments) return UNWRITTEN_CHARACTERS_MAX
    return this.#hasFailed ? Math.min(onDisk, this.#segments.bytes + UNWRITTEN_CHARACTERS_MAX) : onDisk
  }

  /** Tells each service's readers how many lines it has lost. */
  #reportDropped(): void {
    this.#reportTimer?.cancel()
    this.#reportTimer = undefined
    const timeMs = Math.floor(this.#needs.clock.wallMs())
    const message =
      "Log lines dropped: this service's share of the node's spool was full while no coordinator stored them"
    for (const [service, lines] of this.#dropped)
      this.#add(
        textOfEntry({ timeMs, level: 'WARNING', logger: `Service.${service}`, message, fields: { lines } }, undefined),
      )
    this.#dropped.clear()
  }

  /** Adds a line that carries `copy` to the other coordinators and is not stored as a log line. Log entries cannot imitate such a line. */
  addMarked(copy: object): void {
    this.#add(JSON.stringify({ timestamp: Math.floor(this.#needs.clock.wallMs()), copy }))
  }

  #add(line: string, service?: string): void {
    this.#shares.add(this.#memory.next, Buffer.byteLength(line) + RECORD_HEADER_BYTES, service, this.#capacity)
    this.#memory.add(line)
    this.#trimMemory()
    this.#schedule()
    this.#listeners.emit()
  }

  /** Returns the sequence numbers of the last line, and of the last line that a crash of this process would not lose. */
  positions(): { last: number; stored: number } {
    const last = this.#memory.next - 1
    // Without a working disk, waiting for it would gain nothing.
    const isWriting = this.#segments !== undefined && !this.#hasFailed
    return { last, stored: isWriting ? Math.max(this.#unwritten - 1, this.#acknowledged) : last }
  }

  /**
   * Loads the lines left on disk before the restart. Never rejects: if the disk fails, lines are held in memory.
   * @param onLoaded receives the sequence number of the last of those lines, before any further line is written
   */
  async start(onLoaded?: (last: number) => void): Promise<void> {
    const { directory } = this.#options
    if (directory === undefined) return
    const segments = new SpoolSegments(this.#needs.files, directory, this.#epoch)
    const mark = new SpoolMark(this.#needs.files, directory)
    try {
      const lastOnDisk = await segments.open()
      this.#acknowledged = await mark.read()
      // Lines that were acknowledged may never have been written, so a cursor can be ahead of the files.
      await this.#cursors.load(this.#acknowledged)
      const last = Math.max(lastOnDisk, this.#acknowledged, ...this.#cursors.positions.values())
      // Lines logged before `start` was called are renumbered here to follow the lines on disk.
      this.#memory.renumberAfter(last)
      this.#shares.addEarlier(last, segments.bytes)
      this.#shares.release(Math.max(this.#acknowledged, ...this.#cursors.positions.values()))
      onLoaded?.(last)
      this.#unwritten = this.#memory.first
      this.#segments = segments
      this.#mark = mark
    } catch (error) {
      this.#needs.log().error('Failed to open log spool; lines are held in memory only until the next restart', {
        directory,
        why: messageOf(error),
      })
      return
    }
    await this.#work()
  }

  /** Resolves when all lines are written and synced. Idempotent. */
  async stop(): Promise<void> {
    if (this.#isStopped) return
    this.#reportDropped()
    await this.#working
    this.#isSyncDue = true
    await this.#work()
    this.#isStopped = true
    this.#retry?.cancel()
    this.#syncTimer?.cancel()
    await this.#segments?.closeCurrent().catch(() => {})
    await this.#mark?.write(this.#acknowledged)
    await this.#cursors.save()
  }

  /** Returns the oldest unacknowledged lines, or undefined if there are none. Must not be called concurrently for one cursor. */
  async read(limits: BatchLimits, cursor?: string): Promise<SpoolBatch | undefined> {
    const desired = this.#positionOf(cursor) + 1
    if (desired < this.#memory.first && this.#segments) {
      const found = await this.#readDisk(this.#segments, desired, limits)
      if (found) return { ...found, lost: found.first - desired }
    }
    const first = Math.max(desired, this.#memory.first)
    const lines = this.#memory.from(first, limits)
    return lines.length > 0 ? { epoch: this.#epoch, first, lost: first - desired, lines } : undefined
  }

  /** Marks the lines up to this sequence number as stored by a coordinator. Lines are deleted once every cursor has passed them. */
  acknowledge(seq: number, cursor?: string): void {
    // Shares follow the coordinator that is furthest ahead. Otherwise one that is down would make the others lose lines too.
    this.#shares.release(seq)
    if (this.#dropped.size > 0 && !this.#isStopped)
      this.#reportTimer ??= this.#needs.clock.after(REPORT_MS, () => this.#reportDropped())
    const { positions } = this.#cursors
    if (cursor === undefined) {
      if (positions.size === 0) this.#release(seq)
    } else if (positions.has(cursor)) {
      positions.set(cursor, Math.max(seq, this.#positionOf(cursor)))
      this.#release(Math.min(...positions.values()))
      this.#armSync()
    }
  }

  /** Returns the names of the cursors, which survive a restart. There is one for each of several coordinators. */
  cursors(): string[] {
    return [...this.#cursors.positions.keys()]
  }

  /** Replaces the set of cursors. A new cursor starts at the oldest unacknowledged line. */
  keepCursors(names: readonly string[]): void {
    const { positions } = this.#cursors
    if (names.length === positions.size && names.every((name) => positions.has(name))) return
    const retained = names.map((name) => [name, this.#positionOf(name)] as const)
    positions.clear()
    for (const [name, seq] of retained) positions.set(name, seq)
    if (positions.size > 0) this.#release(Math.min(...positions.values()))
    void this.#cursors.save()
  }

  #positionOf(cursor: string | undefined): number {
    return (cursor === undefined ? undefined : this.#cursors.positions.get(cursor)) ?? this.#acknowledged
  }

  /** Allows the lines up to this sequence number to be deleted. */
  #release(seq: number): void {
    if (seq <= this.#acknowledged) return
    this.#acknowledged = seq
    this.#trimMemory()
    this.#schedule()
  }

  /** @returns a function that unregisters the listener */
  onLine(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** @param cursor counts `waiting` for this cursor only */
  stats(cursor?: string): SpoolStats {
    return {
      waiting: this.#memory.next - 1 - this.#positionOf(cursor),
      unwritten: this.#memory.next - Math.max(this.#unwritten, this.#acknowledged + 1),
      bytesOnDisk: this.#segments?.bytes ?? 0,
      lost: this.#lost,
    }
  }

  #trimMemory(): void {
    this.#lost += this.#memory.trim({ acknowledged: this.#acknowledged, unwritten: this.#unwritten })
    this.#unwritten = Math.max(this.#unwritten, this.#memory.first)
    this.#shares.release((this.#segments?.first ?? this.#memory.first) - 1)
  }

  /** Schedules a write, so that all lines logged in the same event loop tick are written together. */
  #schedule(): void {
    if (this.#isScheduled || this.#isPaused || this.#isStopped || !this.#segments) return
    this.#isScheduled = true
    this.#needs.clock.after(0, () => {
      this.#isScheduled = false
      void this.#work()
    })
  }

  /** Writes the lines held in memory to disk. Only one such write runs at a time. Never rejects. */
  #work(): Promise<void> {
    this.#working ??= this.#workOnce().finally(() => {
      this.#working = undefined
      if (this.#hasWork()) this.#schedule()
    })
    return this.#working
  }

  #hasWork(): boolean {
    return Math.max(this.#unwritten, this.#acknowledged + 1) < this.#memory.next
  }

  async #workOnce(): Promise<void> {
    const segments = this.#segments
    if (!segments) return
    try {
      while (this.#hasWork()) await this.#appendSome(segments)
      await this.#removeAcknowledged(segments)
      if (this.#isSyncDue) {
        this.#isSyncDue = false
        await segments.sync()
      }
    } catch (error) {
      this.#report(error)
      await segments.closeCurrent().catch(() => {})
    }
  }

  async #appendSome(segments: SpoolSegments): Promise<void> {
    const first = Math.max(this.#unwritten, this.#acknowledged + 1, this.#memory.first)
    const lines = this.#memory.from(first, RECORD_LIMITS)
    const characters = lines.reduce((sum, line) => sum + line.length, 0)
    if (segments.currentBytes >= this.#segmentBytesMax) await segments.closeCurrent()
    await this.#freeSpace(segments, characters)
    await segments.append(first, lines)
    this.#unwritten = Math.max(this.#unwritten, first + lines.length)
    if (this.#hasFailed) {
      this.#hasFailed = false
      this.#needs.log().info('Log spool writes resumed', { lost: this.#lost })
    }
    this.#trimMemory()
    this.#armSync()
  }

  async #freeSpace(segments: SpoolSegments, bytes: number): Promise<void> {
    while (segments.bytes + bytes > this.#options.bytesMax) {
      const before = Math.max(segments.first ?? 0, this.#acknowledged + 1)
      if (!(await segments.dropOldest())) return
      this.#lost += Math.max(0, (segments.first ?? this.#unwritten) - before)
    }
  }

  async #removeAcknowledged(segments: SpoolSegments): Promise<void> {
    const isAllAcknowledged = this.#acknowledged >= this.#unwritten - 1
    if (isAllAcknowledged && segments.currentBytes > Math.min(EMPTY_BYTES_MAX, this.#segmentBytesMax)) {
      await segments.closeCurrent()
    }
    if (segments.first === undefined || segments.first > this.#acknowledged) return
    // Record the acknowledged position before deleting segments. Otherwise a crash between the two steps would make delivered lines look lost.
    await this.#mark?.write(this.#acknowledged)
    await segments.removeUpTo(this.#acknowledged, this.#unwritten - 1)
  }

  /** Treats unreadable lines as lost, so that later lines need not wait for the disk to be repaired. */
  async #readDisk(segments: SpoolSegments, from: number, limits: BatchLimits): Promise<StoredLines | undefined> {
    for (;;) {
      try {
        return await segments.read(from, limits)
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
          this.#report(error)
          return undefined
        }
        // Before the spool deletes a file to free space, it stops tracking that file. The count below therefore includes only files that
        // another process deleted.
        const files = await segments.untrackDeleted()
        if (files > 0) {
          this.#needs.log().warning('Log spool files were deleted; their unshipped lines are lost', {
            directory: this.#options.directory,
            files,
          })
        }
      }
    }
  }

  #armSync(): void {
    if (this.#isStopped) return
    this.#syncTimer ??= this.#needs.clock.after(SYNC_AFTER_MS, () => {
      this.#syncTimer = undefined
      void this.#mark?.write(this.#acknowledged)
      void this.#cursors.save()
      // No sync is needed for lines that the coordinator has stored.
      if (this.#acknowledged >= this.#unwritten - 1) return
      this.#isSyncDue = true
      this.#schedule()
    })
  }

  /** Logs the disk failure only once per outage, because every new log line adds to the backlog. */
  #report(error: unknown): void {
    if (this.#isStopped) return
    this.#isPaused = true
    this.#retry?.cancel()
    this.#retry = this.#needs.clock.after(RETRY_MS, () => {
      this.#isPaused = false
      void this.#work()
    })
    if (this.#hasFailed) return
    this.#hasFailed = true
    this.#needs.log().error('Log spool disk failed; holding lines in memory until it recovers', {
      directory: this.#options.directory,
      why: messageOf(error),
    })
  }
}
