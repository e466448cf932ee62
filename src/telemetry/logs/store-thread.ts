import { Worker } from 'node:worker_threads'
import { StorageError } from '../../base/errors.ts'
import { reportCrash } from '../../platform/os/index.ts'
import type { ThreadDatabaseKind, ThreadResponse, ThreadFailure, ThreadRequest } from './thread/messages.ts'

type AnyCalls = Record<string, { request: unknown; answer: unknown }>

/** A database in a worker thread. Failed requests reject with a StorageError. Once the database is closed, every request rejects. */
export interface StoreThread<Calls extends AnyCalls> {
  /** Number of requests in flight. */
  readonly pending: number
  /** @throws {StorageError} P2P_STORAGE_FULL, P2P_STORAGE_DAMAGED or P2P_STORAGE_FAILED; P2P_STORAGE_CLOSED if the thread has exited */
  ask<Type extends keyof Calls & string>(type: Type, request: Calls[Type]['request']): Promise<Calls[Type]['answer']>
  /** Closes the database, and stops the thread if it has no other databases. Idempotent. */
  end(): Promise<void>
}

/** Opens a database in a worker thread. Tests can substitute their own implementation. `directory` is used only in error messages. */
export type OpenThread = <Calls extends AnyCalls>(kind: ThreadDatabaseKind, directory: string) => StoreThread<Calls>

const CODES = { full: 'P2P_STORAGE_FULL', damaged: 'P2P_STORAGE_DAMAGED', failed: 'P2P_STORAGE_FAILED' } as const
/** SQLite stores its pages outside the heap, so the heap only needs to hold one request's rows. */
const HEAP_MB_MAX = 256
/**
 * These databases share one thread, because each thread uses 8 MB of memory. Sharing works because their requests take much less time than a
 * log search.
 */
const SHARING: ReadonlySet<ThreadDatabaseKind> = new Set(['writer', 'events', 'metrics'])

/** @param url the thread entry point: `thread/main.ts` or its built equivalent */
export function storeThreads(url: URL): OpenThread {
  let shared: WorkerThread | undefined
  return (kind, directory) => {
    if (!SHARING.has(kind)) return new ThreadDatabase(new WorkerThread(url, kind), kind, directory)
    if (!shared || shared.hasEnded) shared = new WorkerThread(url, 'shared')
    return new ThreadDatabase(shared, kind, directory)
  }
}

class ThreadDatabase<Calls extends AnyCalls> implements StoreThread<Calls> {
  readonly #thread: WorkerThread
  readonly #kind: ThreadDatabaseKind
  readonly #directory: string
  readonly #number: number
  #ending: Promise<void> | undefined
  pending = 0

  constructor(thread: WorkerThread, kind: ThreadDatabaseKind, directory: string) {
    this.#thread = thread
    this.#kind = kind
    this.#directory = directory
    this.#number = thread.hold()
  }

  async ask<Type extends keyof Calls & string>(
    type: Type,
    request: Calls[Type]['request'],
  ): Promise<Calls[Type]['answer']> {
    if (this.#ending) throw closedError('it has stopped')
    this.pending++
    try {
      return await this.#thread.ask({ database: this.#number, kind: this.#kind, type, request })
    } catch (error) {
      throw error instanceof RequestFailure ? errorOf(error.failure, this.#directory) : error
    } finally {
      this.pending--
    }
  }

  end(): Promise<void> {
    this.#ending ??= this.#end()
    return this.#ending
  }

  async #end(): Promise<void> {
    const close = { database: this.#number, kind: this.#kind, type: 'close', request: null }
    await this.#thread.ask(close).catch(() => {})
    await this.#thread.release()
  }
}

interface Waiting {
  resolve: (response: never) => void
  reject: (error: Error) => void
}

/** A reference-counted worker thread. */
class WorkerThread {
  readonly #worker: Worker
  readonly #waiting = new Map<number, Waiting>()
  #nextId = 1
  #databases = 0
  #holders = 0
  #ended: StorageError | undefined

  constructor(url: URL, name: string) {
    this.#worker = new Worker(url, {
      name: `store-${name}`,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX, maxYoungGenerationSizeMb: 8 },
      // Node.js 24 prints a warning for node:sqlite. The thread needs none of the process's other flags.
      execArgv: ['--disable-warning=ExperimentalWarning'],
    })
    this.#worker.on('message', (message: ThreadResponse) => this.#onResponse(message))
    this.#worker.on('error', (error: Error) => {
      reportCrash('database thread', error)
      this.#onEnd(`it failed: ${error.message}`, error)
    })
    this.#worker.on('exit', () => this.#onEnd('it has stopped'))
    this.#worker.unref()
  }

  get hasEnded(): boolean {
    return this.#ended !== undefined
  }

  /** @returns the ID for the database about to be opened */
  hold(): number {
    this.#holders++
    return ++this.#databases
  }

  async release(): Promise<void> {
    if (--this.#holders > 0) return
    this.#onEnd('it has stopped')
    await this.#worker.terminate()
  }

  ask(request: Omit<ThreadRequest, 'id'>): Promise<never> {
    if (this.#ended) return Promise.reject(this.#ended)
    const { promise, resolve, reject } = Promise.withResolvers<never>()
    const id = this.#nextId++
    this.#waiting.set(id, { resolve, reject })
    // Keep the process alive only while a response is pending.
    this.#worker.ref()
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a worker thread is not a window
    this.#worker.postMessage({ id, ...request })
    return promise
  }

  #onResponse(message: ThreadResponse): void {
    const waiting = this.#waiting.get(message.id)
    this.#waiting.delete(message.id)
    if (this.#waiting.size === 0) this.#worker.unref()
    if ('failure' in message) waiting?.reject(new RequestFailure(message.failure))
    else waiting?.resolve(message.answer as never)
  }

  #onEnd(why: string, cause?: Error): void {
    this.#ended ??= closedError(why, cause)
    for (const { reject } of this.#waiting.values()) reject(this.#ended)
    this.#waiting.clear()
  }
}

/** The error for a request that failed inside the thread. */
class RequestFailure extends Error {
  readonly failure: ThreadFailure

  constructor(failure: ThreadFailure) {
    super(failure.message)
    this.failure = failure
  }
}

function closedError(why: string, cause?: Error): StorageError {
  return new StorageError('P2P_STORAGE_CLOSED', `The database thread is unavailable: ${why}`, {}, { cause })
}

function errorOf({ kind, message }: ThreadFailure, directory: string): StorageError {
  const line =
    kind === 'full'
      ? `The disk that holds ${directory} is full. Free some space; no restart is needed`
      : `The database in ${directory} failed: ${message}`
  return new StorageError(CODES[kind], line, { path: directory })
}
