import type { Component } from '../../base/component.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { LogFilter, LogLine, LogPage, LogPageRequest, LogReader, LogSources } from '../contract/log-line.ts'
import type { Logger } from '../../base/logging/log.ts'
import { explainSystemError } from '../../base/system/system-errors.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { LogDatabase } from './log-database.ts'
import { LogTail } from './log-tail.ts'
import { type MarkedLines, markedLines, newLines, type ReceivedBatch } from './received-lines.ts'
import { SteadyClock } from './steady-clock.ts'
import type { OpenThread } from './store-thread.ts'
import {
  type CommitJob,
  type Eviction,
  type LineCounts,
  type LineRow,
  lineOfRow,
  rowOf,
  type StoreState,
} from './thread/messages.ts'
import { WordIndexing } from './word-indexing.ts'
import type { KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import { isServiceName } from '../../base/services/service-name.ts'

export interface LogStoreNeeds {
  clock: Clock
  files: Files
  log: Logger
  openThread: OpenThread
  projects?: KnownProjects
  /** Stores the events and audit records in a batch. If it rejects, the node sends the batch again. */
  fileMarked?: (nodeId: NodeId, marked: MarkedLines) => Promise<void>
}

export interface LogStoreOptions {
  /** Directory for the store's files. */
  directory: string
  /** Lines older than this are removed. */
  retentionMs: number
  /** Approximate limit on the total size of the files. */
  bytesMax: number
}

export interface LogStoreStats {
  /** Number of stored lines, in total and per node. */
  total: number
  nodes: Record<NodeId, number>
  /** These counters start at zero when the node starts. */
  added: number
  duplicates: number
  lost: number
  removed: number
  subscribers: number
  isFailing: boolean
}

/** Maximum number of rows per transaction. Larger transactions would delay other nodes' lines. */
const COMMIT_ROWS_MAX = 4_000
const WAITING_CHARACTERS_MAX = 64 * 1_024 * 1_024
/** Maximum number of pending batches per node. More than one is allowed because a node may reconnect before its previous batch is stored. */
const BATCHES_PER_NODE_MAX = 4
const EXPIRE_EVERY_MS = 60_000
/** Number of epochs (node process IDs) tracked per node. The database has the same limit. */
const EPOCHS_MAX = 16
const NOTICES_MAX = 1_000

interface WaitingBatch {
  job: Omit<CommitJob, 'rows'>
  /** The lines to store. Their cursors are assigned when they are written. */
  lines: LogLine[]
  characters: number
  resolve: () => void
  reject: (error: unknown) => void
}

/** A coordinator's on-disk store for the logs of all nodes. */
export class LogStore implements LogReader, Component {
  readonly name = 'log-store'
  readonly #needs: LogStoreNeeds
  readonly #options: LogStoreOptions
  readonly #log: Logger
  readonly #database: LogDatabase
  readonly #stopped = new AbortController()
  readonly #tail: LogTail
  readonly #indexing: WordIndexing
  /** For each node, the last stored sequence number of each epoch (node process ID). The latest epoch is last. */
  #epochs = new Map<NodeId, Map<string, number>>()
  #lineCounts = new Map<NodeId, number>()
  /** What the writer thread knows. */
  #sentProjects: ProjectIndex | undefined
  /** For each service that has lost lines, the latest cursor when that was last logged. */
  readonly #notices = new Map<string, number>()
  #isFailing = false
  readonly #chains = new Map<NodeId, { last: Promise<unknown>; length: number }>()
  #waiting: WaitingBatch[] = []
  #waitingCharacters = 0
  #committing: Promise<void> | undefined
  #expiring: Promise<void> | undefined
  #expireTimer: Timer | undefined
  readonly #steadyClock: SteadyClock
  #counts = { added: 0, duplicates: 0, lost: 0, removed: 0 }

  constructor(needs: LogStoreNeeds, options: LogStoreOptions) {
    this.#needs = needs
    this.#options = options
    this.#log = needs.log.child('Logs')
    this.#steadyClock = new SteadyClock(needs.clock, (leapMs) =>
      this.#log.warning('System clock jumped; pausing age-based log deletion for one hour', {
        seconds: Math.round(leapMs / 1_000),
      }),
    )
    this.#database = new LogDatabase(
      {
        ...needs,
        log: this.#log,
        signal: this.#stopped.signal,
        onOpen: (state) => this.#onOpen(state),
        reportFailure: (error) => this.#reportFailure(error),
      },
      options,
    )
    this.#tail = new LogTail(this.#database)
    this.#indexing = new WordIndexing({
      clock: needs.clock,
      database: this.#database,
      latest: () => this.#tail.latest,
      isStoring: () => this.#committing !== undefined,
      signal: this.#stopped.signal,
    })
  }

  /** Resolves even if the files cannot be opened. In that case, nodes keep their log lines until the store recovers. */
  async start(_signal: AbortSignal): Promise<void> {
    this.#expireTimer = this.#needs.clock.every(EXPIRE_EVERY_MS, () => this.#expire())
    await this.#database.writer().catch(() => {})
  }

  async stop(): Promise<void> {
    this.#expireTimer?.cancel()
    this.#stopped.abort()
    await this.#committing
    await this.#database.close()
    await Promise.all([this.#indexing.settled, this.#expiring])
  }

  /**
   * Stores any new lines and resolves when they are on disk. A node's batches are processed one at a time.
   * @param nodeId the verified sender
   * @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_FAILED and others; no part of the batch was stored
   * @throws {RpcError} P2P_RPC_OVERLOADED if too many batches are queued
   */
  add(nodeId: NodeId, batch: ReceivedBatch): Promise<{ added: number; total: number }> {
    const chain = this.#chains.get(nodeId) ?? { last: Promise.resolve(), length: 0 }
    if (chain.length >= BATCHES_PER_NODE_MAX || this.#waitingCharacters > WAITING_CHARACTERS_MAX) {
      return Promise.reject(
        new RpcError('P2P_RPC_OVERLOADED', `Too many log batches from ${nodeId} are queued. Try again later`),
      )
    }
    this.#chains.set(nodeId, chain)
    chain.length++
    const adding = chain.last.then(() => this.#addNow(nodeId, batch))
    chain.last = adding
      .catch(() => {})
      .then(() => {
        if (--chain.length === 0) this.#chains.delete(nodeId)
      })
    return adding
  }

  async query(filter: LogFilter, page: LogPageRequest): Promise<LogPage> {
    const { rows, total, latest } = await this.#database.ask('query', { filter, page })
    return { lines: rows.map(lineOfRow), total, latest }
  }

  sources(nodeId?: NodeId): Promise<LogSources> {
    return this.#database.ask('sources', { nodeId })
  }

  subscribe(
    filter: LogFilter,
    { after, signal }: { after?: number; signal: AbortSignal },
  ): AsyncIterable<readonly LogLine[]> {
    return this.#tail.follow(filter, after, AbortSignal.any([signal, this.#stopped.signal]))
  }

  /** Deletes the lines of one node, or of all nodes. @returns the number of lines deleted */
  async clear(nodeId?: NodeId): Promise<number> {
    const writer = await this.#database.writer()
    const upTo = this.#tail.latest
    let cleared = 0
    for (let isDone = false; !isDone; ) {
      const response = await writer.ask('clear', { nodeId, upTo })
      cleared += this.#count(response)
      isDone = response.isDone
    }
    this.#tail.clearWindow()
    return cleared
  }

  stats(): LogStoreStats {
    const total = [...this.#lineCounts.values()].reduce((sum, lines) => sum + lines, 0)
    return {
      total,
      nodes: Object.fromEntries(this.#lineCounts),
      ...this.#counts,
      subscribers: this.#tail.readers,
      isFailing: this.#isFailing,
    }
  }

  async #addNow(nodeId: NodeId, batch: ReceivedBatch): Promise<{ added: number; total: number }> {
    await this.#database.writer()
    const marked = markedLines(batch)
    if (marked) {
      await this.#needs.fileMarked?.(nodeId, marked).catch((error: unknown) => {
        throw explainSystemError(error, this.#options.directory)
      })
    }
    const { lines, duplicates, lost } = newLines(batch, {
      nodeId,
      receivedMs: Math.floor(this.#needs.clock.wallMs()),
      runs: this.#epochs.get(nodeId) ?? new Map(),
      retentionMs: this.#options.retentionMs,
    })
    this.#counts.duplicates += duplicates
    this.#counts.lost += lost
    if (lines.length > 0) {
      const characters = lines.reduce((sum, line) => sum + line.message.length + line.fieldsJson.length, 0)
      const last = batch.first + batch.lines.length - 1
      const { promise, resolve, reject } = Promise.withResolvers<void>()
      this.#waiting.push({ job: { nodeId, epoch: batch.epoch, last }, lines, characters, resolve, reject })
      this.#waitingCharacters += characters
      this.#commitSoon()
      await promise
    }
    return { added: lines.length, total: this.#lineCounts.get(nodeId) ?? 0 }
  }

  /** Runs one transaction at a time. Batches that arrive in the meantime join the next transaction. */
  #commitSoon(): void {
    this.#committing ??= this.#commitAll().finally(() => {
      this.#committing = undefined
    })
  }

  async #commitAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const batches = this.#takeWaiting()
      try {
        await this.#commit(batches)
        this.#onStored()
        for (const { resolve } of batches) resolve()
      } catch (error) {
        await this.#database.onFailure(error)
        for (const { reject } of batches) reject(error)
      }
    }
  }

  #takeWaiting(): WaitingBatch[] {
    let rows = 0
    let count = 0
    while (count < this.#waiting.length && (count === 0 || rows < COMMIT_ROWS_MAX)) {
      const { lines, characters } = this.#waiting[count] as WaitingBatch
      rows += lines.length
      this.#waitingCharacters -= characters
      count++
    }
    return this.#waiting.splice(0, count)
  }

  async #commit(batches: readonly WaitingBatch[]): Promise<void> {
    const writer = await this.#database.writer()
    let cursor = this.#tail.latest
    const stored: LogLine[] = []
    const jobs = batches.map(({ job, lines }): CommitJob => {
      const rows = lines.map((line): LineRow => {
        line.cursor = ++cursor
        stored.push(line)
        return rowOf(line)
      })
      return { ...job, rows }
    })
    const index = this.#needs.projects?.()
    const isChanged = index !== undefined && index !== this.#sentProjects
    const result = await writer.ask('commit', { jobs, ...(isChanged && { projects: index.projects }) })
    this.#sentProjects = index
    for (const { nodeId, epoch, last, rows } of jobs) {
      this.#noteEpoch(nodeId, epoch, last)
      this.#lineCounts.set(nodeId, (this.#lineCounts.get(nodeId) ?? 0) + rows.length)
    }
    this.#counts.added += stored.length
    // The removed lines may include some that were just added.
    this.#counts.removed += this.#count(result)
    this.#tail.add(stored)
    this.#indexing.update()
    for (const eviction of result.evictions) this.#reportEviction(eviction)
  }

  /** Writes a warning to the service's own log, which its project's members can read. It is repeated only when eviction reaches it. */
  #reportEviction({ service, last }: Eviction): void {
    if (last <= (this.#notices.get(service) ?? 0) || !isServiceName(service)) return
    if (this.#notices.size >= NOTICES_MAX) this.#notices.clear()
    this.#notices.set(service, this.#tail.latest)
    this.#needs.log
      .child(`Service.${service}`)
      .warning(
        'Log store is full; deleting the oldest lines of this service, which is among those that log the most. Log less, or ask an admin to raise log_store_max_mb',
      )
  }

  #noteEpoch(nodeId: NodeId, epoch: string, last: number): void {
    const runs = this.#epochs.get(nodeId) ?? new Map<string, number>()
    this.#epochs.set(nodeId, runs)
    // Move the latest epoch to the end of the map.
    if (runs.size > 1) runs.delete(epoch)
    runs.set(epoch, last)
    if (runs.size > EPOCHS_MAX) runs.delete(runs.keys().next().value as string)
  }

  #onStored(): void {
    if (!this.#isFailing) return
    this.#isFailing = false
    this.#log.info('Log store recovered')
  }

  /** Logs the failure only once per outage. In the meantime, nodes keep their log lines and retry automatically. */
  #reportFailure(error: unknown): void {
    if (this.#isFailing || this.#stopped.signal.aborted) return
    this.#isFailing = true
    this.#log.error('Log store is unavailable; nodes retain their lines until it recovers', { why: messageOf(error) })
  }

  #onOpen({ latest, nodes, epochs }: StoreState): void {
    this.#tail.reset(latest)
    this.#sentProjects = undefined
    this.#lineCounts = new Map(nodes.map(({ nodeId, lines }) => [nodeId, lines]))
    this.#epochs = new Map()
    for (const { nodeId, epoch, last } of epochs) this.#noteEpoch(nodeId, epoch, last)
  }

  #expire(): void {
    if (!this.#steadyClock.isSteady()) return
    this.#expiring ??= this.#expireAll()
      // Ignore the error, because store failures are already reported when lines are written. Old lines are deleted at the next interval
      // instead.
      .catch(() => {})
      .finally(() => {
        this.#expiring = undefined
      })
  }

  async #expireAll(): Promise<void> {
    const beforeMs = Math.floor(this.#needs.clock.wallMs() - this.#options.retentionMs)
    for (let isDone = false; !isDone && !this.#stopped.signal.aborted; ) {
      const writer = await this.#database.writer()
      const response = await writer.ask('expire', { beforeMs })
      this.#counts.removed += this.#count(response)
      isDone = response.isDone
    }
  }

  /** Subtracts the removed lines from the per-node counts. @returns the total number removed */
  #count({ removed }: LineCounts): number {
    let sum = 0
    for (const [nodeId, lines] of removed) {
      this.#lineCounts.set(nodeId, Math.max(0, (this.#lineCounts.get(nodeId) ?? 0) - lines))
      sum += lines
    }
    return sum
  }
}
