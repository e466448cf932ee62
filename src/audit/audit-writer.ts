import { createSecretKey } from 'node:crypto'
import type { AuditRecord } from '../base/logging/audit.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import { fromBase64Url, toBase64Url } from '../base/binary/bytes.ts'
import { type ControlStore, getJson, jsonValue } from '../base/store/control-store.ts'
import { messageOf, StorageError } from '../base/errors.ts'
import type { Files, OpenFile } from '../base/files.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'
import { type AuditFile, auditFile, type AuditLocation, listAuditFiles, readLines } from './audit-files.ts'
import { type AuditKey, decodeLine, encodeLine, FIRST_MAC } from './audit-line.ts'

export interface AuditWriterNeeds {
  files: Files
  /** Stores the audit log's key and the position of its last record. */
  store: ControlStore
  clock: Clock
  random: Random
  log: Logger
}

interface AuditWriterOptions {
  directory: string
  /** File size at which the log is rotated. */
  fileBytesMax: number
  /** Maximum number of files. Beyond that, the oldest is removed. */
  filesMax: number
  /** Called during an append for each file that is removed. */
  onRemoved: (path: string) => void
}

/** A record without its sequence number and time. */
export type NewRecord = Omit<AuditRecord, 'seq' | 'time'>

const KEY_ENTRY = 'audit/key'
const HEAD_ENTRY = 'audit/head'
const KEY_BYTES = 32
/**
 * Delay before the position of the last record is saved in the vault. The saved position makes it possible to detect that the log was
 * truncated.
 */
const HEAD_DELAY_MS = 1_000
const NEW_FILE = { phase: 'notice', act: 'audit', who: 'system', detail: 'A new file begins' } as const

interface Head {
  seq: number
  mac: string
}

interface OpenAuditFile {
  facts: AuditFile
  open: OpenFile
  /** Offset after the last record. */
  end: number
}

/** Writes audit log lines to rotating files. Each line is chained to the previous one with a key from the vault. */
export class AuditWriter {
  readonly #needs: AuditWriterNeeds
  readonly #options: AuditWriterOptions
  #key: AuditKey = new Uint8Array()
  #head: Head = { seq: 0, mac: FIRST_MAC }
  /** The last record that this process has synced. */
  #syncedHead: Head | undefined
  /** Only one of two concurrent syncs would hear of a failure. */
  readonly #syncs = new SerialQueue()
  #file: OpenAuditFile | undefined
  #headTimer: Timer | undefined
  #headWriting: Promise<void> = Promise.resolve()
  #ended: StorageError | undefined = closedError()

  constructor(needs: AuditWriterNeeds, options: AuditWriterOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** The reason why the writer no longer accepts records, if any. */
  get ended(): StorageError | undefined {
    return this.#ended
  }

  /** Number of the last record. */
  get lastSeq(): number {
    return this.#head.seq
  }

  get place(): AuditLocation {
    return { files: this.#needs.files, directory: this.#options.directory, key: this.#key }
  }

  isWriting(path: string): boolean {
    return path === this.#file?.facts.path
  }

  async hasFiles(): Promise<boolean> {
    await this.#needs.files.makeDirectory(this.#options.directory)
    return (await listAuditFiles(this.place)).length > 0
  }

  /** Opens the audit log for appending. @returns the integrity problems found */
  async open(): Promise<string[]> {
    const { files, store } = this.#needs
    await files.makeDirectory(this.#options.directory)
    this.#key = createSecretKey(await this.#loadKey())
    const known = await getJson<Head>(store, HEAD_ENTRY)
    const { head, problem } = await this.#findEnd(known?.seq ?? 0)
    this.#ended = undefined
    this.#head = head
    const problems = problem === undefined ? [] : [problem]
    if (known && known.seq > head.seq) {
      this.#head = { seq: known.seq, mac: head.mac }
      problems.unshift(`Records ${head.seq + 1} to ${known.seq} are missing from the audit log files`)
    } else if (known && known.seq === head.seq && known.mac !== head.mac) {
      problems.unshift(`Record ${known.seq} differs from the record that was written`)
    }
    return problems
  }

  async close(): Promise<void> {
    this.#ended = closedError()
    this.#headTimer?.cancel()
    await this.#writeHead()
    await this.#file?.open.close()
    this.#file = undefined
  }

  /**
   * Writes records, which then survive the end of this process. Calls must not overlap, but they may overlap with {@link sync}.
   * @returns the records as stored
   * @throws {StorageError}
   */
  async append(records: readonly NewRecord[]): Promise<AuditRecord[]> {
    if (this.#ended) throw this.#ended

    const file = await this.#currentFile()
    if (file.end === 0) {
      // The first line is synced alone, so that a file torn by a power failure still shows which records it holds.
      await this.#appendTo(file, [{ ...NEW_FILE, previous: this.#head.mac }], FIRST_MAC)
      await this.sync()
    }
    return this.#appendTo(file, records, this.#head.mac)
  }

  /** Makes the records that have been written survive a power failure. @throws {StorageError} */
  sync(): Promise<void> {
    return this.#syncs.run(async () => {
      if (this.#ended) throw this.#ended

      const head = this.#head
      if (!this.#file || head === this.#syncedHead) return
      await this.#syncFile(this.#file)

      this.#syncedHead = head
      this.#headTimer ??= this.#needs.clock.after(HEAD_DELAY_MS, () => {
        this.#headTimer = undefined
        this.#headWriting = this.#writeHead()
      })
    })
  }

  async #appendTo(file: OpenAuditFile, records: readonly NewRecord[], previousMac: string): Promise<AuditRecord[]> {
    const time = new Date(this.#needs.clock.wallMs()).toISOString()
    const placed = records.map((record, index) => ({ seq: this.#head.seq + index + 1, time, ...record }))

    let mac = previousMac
    let text = ''
    for (const record of placed) {
      const line = encodeLine(record, mac, this.#key)
      text += line.text
      mac = line.mac
    }

    await this.#write(file, Buffer.from(text))
    this.#head = { seq: this.#head.seq + placed.length, mac }
    return placed
  }

  async #write(file: OpenAuditFile, bytes: Uint8Array): Promise<void> {
    const { path } = file.facts
    try {
      await file.open.write(file.end, bytes)
    } catch (error) {
      // Remove the partly written records, so that the next append can succeed.
      await file.open.truncate(file.end).catch(() => {})
      const message = `Cannot write to the audit log ${path}: ${messageOf(error)}. Privileged actions are blocked until the log is writable. Free some space: run p2p nodes free-space NODE, or delete the file "reserve" in that node's state directory`
      throw new StorageError('P2P_STORAGE_FULL', message, {}, { cause: error })
    }
    file.end += bytes.length
  }

  async #syncFile(file: OpenAuditFile): Promise<void> {
    try {
      await file.open.sync()
    } catch (error) {
      // After a failed sync the disk content is unknown and a second sync may falsely succeed, so block all further privileged actions.
      const message = `Failed to sync the audit log ${file.facts.path}: ${messageOf(error)}`
      this.#ended = new StorageError('P2P_STORAGE_FAILED', message, {}, { cause: error })
      this.#needs.log.critical('Audit log disk failed; privileged actions are blocked', { error })
      throw this.#ended
    }
  }

  async #currentFile(): Promise<OpenAuditFile> {
    const { files } = this.#needs
    const { directory, fileBytesMax } = this.#options
    if (this.#file && this.#file.end < fileBytesMax) return this.#file
    const next = auditFile(directory, (this.#file?.facts.number ?? 0) + 1)
    await this.sync()
    const full = this.#file
    this.#file = { facts: next, open: await files.open(next.path, 'wx'), end: 0 }
    await full?.open.close()
    await files.syncDirectory(directory)
    await this.#dropOldest()
    return this.#file
  }

  async #dropOldest(): Promise<void> {
    const { files } = this.#needs
    const all = await listAuditFiles(this.place)
    for (const { path } of all.slice(0, Math.max(0, all.length - this.#options.filesMax))) {
      await files.remove(path)
      this.#options.onRemoved(path)
    }
  }

  /**
   * Finds the position for the next record. Removes any incomplete write that a crash left behind, and starts a new file if the last file fails
   * verification.
   * @param knownSeq the last record that is known to have been durable
   */
  async #findEnd(knownSeq: number): Promise<{ head: Head; problem: string | undefined }> {
    const { files } = this.#needs
    const all = await listAuditFiles(this.place)
    const last = all.at(-1)
    if (!last) return { head: { seq: 0, mac: FIRST_MAC }, problem: undefined }
    let head: Head = { seq: 0, mac: FIRST_MAC }
    let end = 0
    let problem: string | undefined
    for await (const { text, end: lineEnd, isWhole } of readLines(files, last.path)) {
      if (!isWhole) break
      const decoded = decodeLine(text, end === 0 ? FIRST_MAC : head.mac, this.#key)
      // A power failure can save a part of the unsynced records without an earlier part, which then reads as zeros.
      if (!decoded && head.seq >= knownSeq && text.includes('\0')) break
      if (!decoded?.isChained)
        problem ??= `${last.path} was changed: the data after record ${head.seq} failed verification`
      if (!decoded) break
      head = { seq: decoded.record.seq, mac: decoded.mac }
      end = lineEnd
    }
    // A crash left this file empty: the last record is in the file before it.
    if (end === 0 && all.length > 1 && problem === undefined) {
      await files.remove(last.path)
      return this.#findEnd(knownSeq)
    }
    const facts = problem === undefined ? last : auditFile(this.#options.directory, last.number + 1)
    const open = await files.open(facts.path, 'rw')
    if (problem === undefined) await open.truncate(end)
    this.#file = { facts, open, end: problem === undefined ? end : 0 }
    return { head, problem }
  }

  async #loadKey(): Promise<Uint8Array> {
    const { store, random } = this.#needs
    const known = await getJson<string>(store, KEY_ENTRY)
    if (known !== undefined) return fromBase64Url(known)
    const key = random.bytes(KEY_BYTES)
    await store.transact({ operations: [{ type: 'put', key: KEY_ENTRY, value: jsonValue(toBase64Url(key)) }] })
    return key
  }

  async #writeHead(): Promise<void> {
    await this.#headWriting
    if (!this.#syncedHead) return
    try {
      await this.#needs.store.transact({
        operations: [{ type: 'put', key: HEAD_ENTRY, value: jsonValue(this.#syncedHead) }],
      })
    } catch (error) {
      this.#needs.log.warning('Failed to save the audit log position in the vault', {
        reason: messageOf(error),
      })
    }
  }
}

function closedError(): StorageError {
  return new StorageError('P2P_STORAGE_CLOSED', 'The audit log is not open')
}
