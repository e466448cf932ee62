import { join } from 'node:path'
import { codeOf, RpcError, StorageError } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { OpenThread, StoreThread } from './store-thread.ts'
import type { StoreState } from './thread/messages.ts'
import type { ReaderCalls } from './thread/reader.ts'
import type { WriterCalls } from './thread/writer.ts'

export interface LogDatabaseNeeds {
  clock: Clock
  files: Files
  log: Logger
  openThread: OpenThread
  /** Aborts when the store stops. */
  signal: AbortSignal
  /** Called with the store's state each time the file is opened. */
  onOpen: (state: StoreState) => void
  reportFailure: (error: unknown) => void
}

/** Fraction of the size limit reserved for the log lines. The full-text index takes roughly the rest. */
const LINES_SHARE = 0.65
const PENDING_QUERIES_MAX = 64
/** Minimum delay before reopening a store that failed. */
const REOPEN_MS = 5_000
/** The reader thread uses about 10 MB, so it is stopped after this long without a query. */
const READER_IDLE_MS = 60_000

/**
 * Manages a coordinator's log database files and the two threads that use them. One thread writes lines. The other runs queries and maintains
 * the full-text index. After a failure, this class reopens the files and moves any damaged file aside.
 */
export class LogDatabase {
  readonly #needs: LogDatabaseNeeds
  readonly #options: { directory: string; bytesMax: number }
  readonly #path: string
  readonly #wordsPath: string
  #writer: StoreThread<WriterCalls> | undefined
  #opening: Promise<StoreThread<WriterCalls>> | undefined
  #openFailure: { error: unknown; atMs: number } | undefined
  #isDamaged = false
  #reader: Promise<StoreThread<ReaderCalls>> | undefined
  /** Whether the reader thread has exclusive access to the file. This happens when the disk is too full for the writer thread to open it. */
  #isReaderExclusive = false
  #readerIdle: Timer | undefined

  constructor(needs: LogDatabaseNeeds, options: { directory: string; bytesMax: number }) {
    this.#needs = needs
    this.#options = options
    this.#path = join(options.directory, 'lines.db')
    this.#wordsPath = join(options.directory, 'words.db')
  }

  /** Returns the writer thread, opening it if needed. After a failure, waits {@link REOPEN_MS} before trying again. */
  writer(): Promise<StoreThread<WriterCalls>> {
    if (this.#opening) return this.#opening
    if (this.#needs.signal.aborted) return Promise.reject(closedError())
    const failure = this.#openFailure
    if (failure && this.#needs.clock.nowMs() - failure.atMs < REOPEN_MS) return Promise.reject(failure.error)
    this.#opening = this.#openWriter().catch(async (error: unknown) => {
      this.#opening = undefined
      this.#openFailure = { error, atMs: this.#needs.clock.nowMs() }
      await this.onFailure(error)
      throw error
    })
    return this.#opening
  }

  /** Returns the reader thread, opening it if needed. The thread stops when idle. */
  reader(): Promise<StoreThread<ReaderCalls>> {
    this.#readerIdle?.cancel()
    this.#readerIdle = this.#needs.clock.after(READER_IDLE_MS, () => void this.#stopReader())
    this.#reader ??= this.#newReader().catch((error: unknown) => {
      this.#reader = undefined
      throw error
    })
    return this.#reader
  }

  /** Sends a request to the reader thread. Retries once if the thread has exited or the index is damaged. */
  async ask<Type extends 'query' | 'after' | 'sources'>(
    type: Type,
    request: ReaderCalls[Type]['request'],
  ): Promise<ReaderCalls[Type]['answer']> {
    try {
      return await this.#queryOnce(type, request)
    } catch (error) {
      const code = codeOf(error)
      if (code !== 'P2P_STORAGE_DAMAGED' && code !== 'P2P_STORAGE_CLOSED') throw error
      if (this.#needs.signal.aborted) throw error
      // A damaged index can be rebuilt, so a retry may succeed. If the log lines themselves are damaged, the retry fails too.
      await this.#stopReader()
      if (code === 'P2P_STORAGE_DAMAGED') {
        for (const suffix of ['', '-wal', '-shm'])
          await this.#needs.files.remove(this.#wordsPath + suffix).catch(() => {})
        await (await this.#needs.files.open(this.#wordsPath, 'rw')).close()
      }
      return this.#queryOnce(type, request)
    }
  }

  /** Closes the file after a writer failure, unless the failure was a full disk. */
  async onFailure(error: unknown): Promise<void> {
    const code = codeOf(error)
    // After any other failure, the file's contents are unknown until it is reopened.
    if (code !== 'P2P_STORAGE_FULL') {
      this.#isDamaged = code === 'P2P_STORAGE_DAMAGED'
      const writer = this.#writer
      this.#writer = this.#opening = undefined
      await writer?.end()
    }
    this.#needs.reportFailure(error)
  }

  async close(): Promise<void> {
    this.#readerIdle?.cancel()
    await this.#opening?.catch(() => {})
    await Promise.all([this.#stopReader(), this.#writer?.end()])
  }

  async #openWriter(): Promise<StoreThread<WriterCalls>> {
    if (this.#isDamaged) await this.#quarantine()
    if (this.#isReaderExclusive) await this.#stopReader()
    try {
      return await this.#openOnce()
    } catch (error) {
      if (codeOf(error) !== 'P2P_STORAGE_DAMAGED') throw error
      await this.#quarantine()
      return this.#openOnce()
    }
  }

  async #openOnce(): Promise<StoreThread<WriterCalls>> {
    const { files, openThread } = this.#needs
    await files.makeDirectory(this.#options.directory)
    // Create the files here to set mode 0600. SQLite's auxiliary files inherit that mode.
    for (const path of [this.#path, this.#wordsPath]) await (await files.open(path, 'rw')).close()
    const writer = openThread<WriterCalls>('writer', this.#options.directory)
    try {
      const bytesMax = Math.floor(this.#options.bytesMax * LINES_SHARE)
      this.#needs.onOpen(await writer.ask('open', { path: this.#path, bytesMax }))
    } catch (error) {
      await writer.end()
      throw error
    }
    this.#writer = writer
    this.#openFailure = undefined
    return writer
  }

  /** Renames a damaged file, so that it remains available for inspection and a new file can be created in its place. */
  async #quarantine(): Promise<void> {
    const { files, clock } = this.#needs
    await this.#stopReader()
    this.#isDamaged = false
    const aside = `${this.#path}.damaged-${Math.floor(clock.wallMs())}`
    await files.rename(this.#path, aside)
    for (const path of [this.#path, this.#wordsPath]) {
      for (const suffix of ['', '-wal', '-shm']) await files.remove(path + suffix).catch(() => {})
    }
    this.#needs.log.critical('Log store is damaged; moved it aside and starting a new one', { file: aside })
  }

  async #queryOnce<Type extends 'query' | 'after' | 'sources'>(
    type: Type,
    request: ReaderCalls[Type]['request'],
  ): Promise<ReaderCalls[Type]['answer']> {
    const reader = await this.reader()
    if (reader.pending >= PENDING_QUERIES_MAX) {
      throw new RpcError('P2P_RPC_OVERLOADED', `Too many pending log queries (${PENDING_QUERIES_MAX}). Try again later`)
    }
    return reader.ask(type, request)
  }

  async #newReader(): Promise<StoreThread<ReaderCalls>> {
    this.#isReaderExclusive = await this.writer().then(
      () => false,
      (error: unknown) => {
        if (codeOf(error) !== 'P2P_STORAGE_FULL') throw error
        return true
      },
    )
    const reader = this.#needs.openThread<ReaderCalls>('reader', this.#options.directory)
    try {
      const isAlone = this.#isReaderExclusive
      await reader.ask('open', { path: this.#path, wordsPath: this.#wordsPath, isAlone })
      return reader
    } catch (error) {
      await reader.end()
      throw error
    }
  }

  async #stopReader(): Promise<void> {
    const reader = this.#reader
    this.#reader = undefined
    this.#isReaderExclusive = false
    await reader?.then(
      (thread) => thread.end(),
      () => {},
    )
  }
}

function closedError(): StorageError {
  return new StorageError('P2P_STORAGE_CLOSED', 'The log store is closed: the node is stopping')
}
