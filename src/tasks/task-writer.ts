import { StorageError } from '../base/errors.ts'
import { type NewTask, originOf } from './task.ts'
import type { TaskRow, TaskStore } from './task-store.ts'

const BATCH_SIZE_MAX = 256
/** A batch ends at this size, so that preparing it does not block the event loop. */
const BATCH_BYTES = 1024 ** 2
/** Maximum bytes of tasks buffered in memory while the store is slow. */
const UNWRITTEN_BYTES_MAX = 128 * 1024 ** 2

interface PendingAdd {
  rows: TaskRow[]
  bytes: number
  resolve: (ids: number[]) => void
  reject: (error: unknown) => void
}

/** Adds tasks to a store. Those that arrive during a write share the next one. */
export class TaskWriter {
  readonly #store: Pick<TaskStore, 'add'>
  readonly #pending: PendingAdd[] = []
  #isWriting = false
  #unwrittenBytes = 0

  constructor(store: Pick<TaskStore, 'add'>) {
    this.#store = store
  }

  /** Stores all of the tasks, or none. @returns their IDs @throws {StorageError} */
  async add(tasks: readonly NewTask[]): Promise<number[]> {
    if (this.#unwrittenBytes >= UNWRITTEN_BYTES_MAX)
      throw new StorageError(
        'P2P_STORAGE_OVERLOADED',
        'Tasks are arriving faster than they can be stored. Try again later',
      )

    const rows = tasks.map(rowOf)
    const bytes = rows.reduce((sum, { text }) => sum + text.length, 0)
    this.#unwrittenBytes += bytes
    try {
      return await new Promise((resolve, reject) => {
        this.#pending.push({ rows, bytes, resolve, reject })
        if (!this.#isWriting) void this.#writeAll()
      })
    } finally {
      this.#unwrittenBytes -= bytes
    }
  }

  /** Never rejects. */
  async #writeAll(): Promise<void> {
    this.#isWriting = true
    while (this.#pending.length > 0) {
      const batch = this.#nextBatch()
      try {
        const ids = await this.#store.add(batch.flatMap(({ rows }) => rows))
        for (const { rows, resolve } of batch) resolve(ids.splice(0, rows.length))
      } catch (error) {
        for (const { reject } of batch) reject(error)
      }
    }
    this.#isWriting = false
  }

  #nextBatch(): PendingAdd[] {
    let count = 0
    let rowCount = 0
    let byteCount = 0
    for (const { rows, bytes } of this.#pending) {
      if (rowCount >= BATCH_SIZE_MAX || byteCount >= BATCH_BYTES) break
      count++
      rowCount += rows.length
      byteCount += bytes
    }
    return this.#pending.splice(0, count)
  }
}

function rowOf({ request, addedMs, dueMs, state = 'waiting', attempts = 0, reason = '' }: NewTask): TaskRow {
  const text = JSON.stringify(request)
  return { method: request.method, origin: originOf(request), text, addedMs, dueMs, state, attempts, reason }
}
