import { Worker } from 'node:worker_threads'
import { reportCrash } from '../../platform/os/index.ts'
import type { FolderWriter } from './folder-writer.ts'
import type { FileContent } from './read-bundle.ts'
import type { BatchResult, FolderBatch, FolderChange } from './thread/messages.ts'

const BATCH_BYTES = 512 * 1_024
const BATCH_CHANGES_MAX = 512
/** Bounds the memory in use when the disk is slower than decompression. */
const BATCHES_IN_FLIGHT_MAX = 4

/** Changes a folder on the real disk from a worker thread. Changes are sent in batches, so an error may surface in a later call. */
export class FolderThread implements FolderWriter {
  readonly #worker: Worker
  #changes: FolderChange[] = []
  #bytes = new Uint8Array(BATCH_BYTES)
  #filled = 0
  #inFlight = 0
  #failure: Error | undefined
  #wake: (() => void) | undefined

  /** @param url the thread's entry point: `thread/main.ts` or its built equivalent */
  constructor(url: URL, folder: string) {
    this.#worker = new Worker(url, { name: 'folder', workerData: folder, execArgv: [] })
    this.#worker.on('message', ({ failure }: BatchResult) => {
      this.#inFlight--
      this.#onEvent(failure && Object.assign(new Error(failure.message), { code: failure.code }))
    })
    this.#worker.on('error', (error: Error) => {
      reportCrash('folder thread', error)
      this.#onEvent(error)
    })
    this.#worker.on('exit', () => this.#onEvent(new Error(`The thread that writes ${folder} has stopped`)))
  }

  async write(path: string, content: FileContent, isExecutable: boolean): Promise<void> {
    await this.#add({ type: 'create', path, isExecutable })
    for await (const part of content) {
      for (let at = 0; at < part.byteLength; ) {
        const piece = part.subarray(at, at + BATCH_BYTES - this.#filled)
        this.#bytes.set(piece, this.#filled)
        this.#filled += piece.byteLength
        at += piece.byteLength
        await this.#add({ type: 'append', length: piece.byteLength })
      }
    }
  }

  /** Removes a file, and its parent directories if they are then empty. */
  async remove(path: string): Promise<void> {
    await this.#add({ type: 'remove', path })
  }

  /** Rejects if anything in the folder was added, removed or changed after this time, in Unix milliseconds. */
  checkUnchanged(sinceMs: number): Promise<void> {
    this.#changes.push({ type: 'check-unchanged', sinceMs })
    return this.#send(0)
  }

  /** Removes the folder. */
  removeAll(): Promise<void> {
    this.#changes.push({ type: 'remove-all' })
    return this.#send(0)
  }

  finish(): Promise<void> {
    this.#changes.push({ type: 'sync' })
    return this.#send(0)
  }

  async close(): Promise<void> {
    await this.#worker.terminate()
  }

  #add(change: FolderChange): Promise<void> | undefined {
    const isFull = this.#changes.push(change) >= BATCH_CHANGES_MAX || this.#filled === BATCH_BYTES
    return isFull ? this.#send(BATCHES_IN_FLIGHT_MAX) : undefined
  }

  async #send(inFlightMax: number): Promise<void> {
    const batch: FolderBatch = { changes: this.#changes, bytes: this.#bytes }
    this.#worker.postMessage(batch, [this.#bytes.buffer])
    this.#inFlight++
    this.#changes = []
    this.#bytes = new Uint8Array(BATCH_BYTES)
    this.#filled = 0
    while (!this.#failure && this.#inFlight > inFlightMax) await new Promise<void>((wake) => (this.#wake = wake))
    if (this.#failure) throw this.#failure
  }

  #onEvent(failure: Error | undefined): void {
    this.#failure ??= failure
    this.#wake?.()
  }
}
