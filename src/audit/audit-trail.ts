import type {
  AuditAction,
  AuditMirrors,
  AuditFeed,
  AuditQuery,
  AuditReader,
  AuditRecord,
  AuditTrail,
  AuditVerdict,
  EndAction,
} from '../base/logging/audit.ts'
import type { Component } from '../base/component.ts'
import { messageOf, StorageError } from '../base/errors.ts'
import { Listeners } from '../base/async/listeners.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import type { Logger } from '../base/logging/log.ts'
import { type Clock, MINUTE_MS, type Timer } from '../base/time.ts'
import { StoredAuditMirrors } from './audit-mirrors.ts'
import { findRecords } from './audit-query.ts'
import { verifyRecords } from './audit-verification.ts'
import { AuditWriter, type AuditWriterNeeds, type NewRecord } from './audit-writer.ts'
import { RefusalBudget } from './refusal-budget.ts'

export interface AuditOptions {
  directory: string
  /** File size at which the log is rotated. Default: 8 MiB. */
  fileBytesMax?: number
  /** Maximum number of files. Default: 128, which is 1 GiB. Beyond that, the oldest file is removed and the removal is recorded. */
  filesMax?: number
  /**
   * Whether the vault was just restored from a backup. Backups do not include audit files, so in that case missing files are not a sign of
   * tampering.
   */
  isRestored?: boolean
}

const FILE_BYTES_MAX = 8 * 1_024 * 1_024
const FILES_MAX = 128
/** Maximum number of records waiting for the disk. The outcomes of actions that have begun are accepted beyond it. */
const WAITING_MAX = 4_096
/** Maximum number of records in one write, because encoding them blocks the event loop. */
const GROUP_MAX = 256
/** How long an outcome waits for the sync of another record. With a sync of its own, it would delay its user's next action. */
const OUTCOME_SYNC_DELAY_MS = 10
const NOTICE = { phase: 'notice', act: 'audit', who: 'system' } as const

interface Waiting {
  record: NewRecord
  resolve: (seq: number) => void
  reject: (error: unknown) => void
}

/**
 * A node's audit log. Each line is chained to the previous one with a key from the vault. Records that arrive during a write share the next
 * write, and likewise for syncs. Writing continues during a sync.
 */
export class ChainedAuditTrail implements AuditTrail, AuditReader, AuditFeed, Component {
  readonly name = 'audit'
  readonly mirrors: AuditMirrors
  readonly #clock: Clock
  readonly #log: Logger
  readonly #writer: AuditWriter
  readonly #isRestored: boolean
  #waiting: Waiting[] = []
  #writing: Promise<void> | undefined
  /** Records that are written, with their number and time. */
  #unsynced: (Waiting & { record: AuditRecord })[] = []
  readonly #syncs = new SerialQueue()
  #syncTimer: Timer | undefined
  readonly #listeners = new Listeners<[record: AuditRecord]>()
  readonly #refusals = new RefusalBudget()
  #minute: Timer | undefined

  constructor(needs: AuditWriterNeeds, options: AuditOptions) {
    this.#clock = needs.clock
    this.#isRestored = options.isRestored ?? false
    this.#log = needs.log.child('Audit')
    const onRemoved = (path: string): void => this.#notice(`The oldest records were removed: ${path}`)
    const bounds = { fileBytesMax: FILE_BYTES_MAX, filesMax: FILES_MAX }
    this.#writer = new AuditWriter({ ...needs, log: this.#log }, { ...bounds, ...options, onRemoved })
    this.mirrors = new StoredAuditMirrors(this.#writer.place, { ...bounds, ...options })
  }

  async start(_signal?: AbortSignal): Promise<void> {
    const hasFiles = await this.#writer.hasFiles()
    const problems = await this.#writer.open()
    if (this.#isRestored && !hasFiles && problems.length > 0) {
      const detail = `Restored from a backup, which does not include the audit log. The log continues after record ${this.#writer.lastSeq}`
      this.#log.info(detail)
      await this.#append({ ...NOTICE, detail })
      return
    }
    for (const detail of problems) {
      this.#log.critical('Audit log integrity check failed', { detail })
      await this.#append({ ...NOTICE, detail })
    }
  }

  async stop(): Promise<void> {
    if (this.#writer.ended) return
    this.#endMinute()
    await this.#writing
    await this.#sync()
    await this.#writer.close()
  }

  async begin(action: AuditAction): Promise<EndAction> {
    const intent = await this.#append({ ...action, phase: 'intent' })
    let ended: Promise<unknown> | undefined
    return (outcome, detail, subject) =>
      (ended ??= this.#write({ ...action, ...subject, phase: 'outcome', intent, outcome, detail }))
  }

  refused(action: AuditAction, detail: string, outcome: 'refused' | 'failed' = 'refused'): void {
    if (this.#takeRefusal(action)) void this.#write({ ...action, phase: 'outcome', outcome, detail })
  }

  onRecord(listener: (record: AuditRecord) => void): () => void {
    return this.#listeners.add(listener)
  }

  query(query: AuditQuery): Promise<AuditRecord[]> {
    return findRecords(this.#writer.place, query)
  }

  async verify(signal?: AbortSignal): Promise<AuditVerdict> {
    await this.#writing
    const { place, lastSeq } = this.#writer
    return verifyRecords(place, { lastSeq, isBeingWritten: (path) => this.#writer.isWriting(path), signal })
  }

  /** Appends a record that no action depends on. Never rejects. */
  #write(record: NewRecord): Promise<unknown> {
    return this.#append(record).catch((error: unknown) => {
      this.#log.error('Failed to write audit record', {
        act: record.act,
        who: record.who,
        reason: messageOf(error),
      })
    })
  }

  /** Resolves once the record is synced, or for the outcome of an action, once it is written. */
  #append(record: NewRecord): Promise<number> {
    if (this.#writer.ended) return Promise.reject(this.#writer.ended)
    if (this.#waiting.length + this.#unsynced.length >= WAITING_MAX && !endsAction(record)) {
      return Promise.reject(
        new StorageError(
          'P2P_STORAGE_OVERLOADED',
          'The audit log is overloaded: too many records are waiting for the disk',
        ),
      )
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ record, resolve, reject })
      this.#writing ??= this.#drain()
    })
  }

  async #drain(): Promise<void> {
    // Wait a microtask, so that records from the same tick share one write.
    await Promise.resolve()
    while (this.#waiting.length > 0) {
      const group = this.#waiting.splice(0, GROUP_MAX)
      try {
        this.#onWritten(group, await this.#writer.append(group.map(({ record }) => record)))
      } catch (error) {
        for (const { reject } of group) reject(error)
      }
    }
    // Not in a later microtask, because a record that is added before then would never be written.
    this.#writing = undefined
  }

  #onWritten(group: readonly Waiting[], records: readonly AuditRecord[]): void {
    for (const [index, record] of records.entries()) {
      const { resolve, reject } = group[index] as Waiting
      this.#unsynced.push({ record, resolve, reject })
      if (endsAction(record)) resolve(record.seq)
    }

    if (records.every(endsAction)) this.#syncTimer ??= this.#clock.after(OUTCOME_SYNC_DELAY_MS, () => void this.#sync())
    else void this.#sync()
  }

  /** Syncs the records that have been written. Never rejects. */
  #sync(): Promise<void> {
    this.#syncTimer?.cancel()
    this.#syncTimer = undefined

    return this.#syncs.runMerged(async () => {
      const group = this.#unsynced.splice(0)
      if (group.length === 0) return
      try {
        await this.#writer.sync()
        for (const { record } of group) this.#listeners.emit(record)
        for (const { record, resolve } of group) resolve(record.seq)
      } catch (error) {
        for (const { reject } of group) reject(error)
      }
    })
  }

  #notice(detail: string): void {
    void this.#write({ ...NOTICE, detail })
  }

  /** @returns false if the refusal is only counted, to be recorded in a summary at the end of the minute */
  #takeRefusal(action: AuditAction): boolean {
    if (this.#writer.ended) return false
    this.#minute ??= this.#clock.after(MINUTE_MS, () => this.#endMinute())
    return this.#refusals.take(originOf(action))
  }

  #endMinute(): void {
    this.#minute?.cancel()
    this.#minute = undefined
    for (const detail of this.#refusals.end()) this.#notice(detail)
  }
}

function endsAction({ intent }: NewRecord): boolean {
  return intent !== undefined
}

/**
 * Returns the key under which refusals are counted: the caller's name and address. A flood typically comes from one signed-in caller or one
 * anonymous address.
 */
function originOf({ who, from = '' }: AuditAction): string {
  return `${who} ${from}`
}
