import { join } from 'node:path'
import { StorageError } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import type { NewTask, TaskCalls } from './thread/task-messages.ts'

const BYTES_MAX = 1024 ** 3
const BATCH_SIZE_MAX = 256
/** Maximum bytes of tasks buffered in memory while the disk is slow. */
const UNWRITTEN_BYTES_MAX = 128 * 1024 ** 2

/** A database that runs in its own thread. */
export interface TaskStore {
  ask<Type extends keyof TaskCalls>(type: Type, request: TaskCalls[Type]['request']): Promise<TaskCalls[Type]['answer']>
  end(): Promise<void>
}

export interface TaskDiskNeeds {
  files: Pick<Files, 'facts' | 'makeDirectory'>
  openStore: () => TaskStore
}

interface PendingAdd {
  task: NewTask
  resolve: (id: number) => void
  reject: (error: unknown) => void
}

/** The task table. Opened lazily, because most nodes never queue a task. */
export class TaskDisk {
  readonly #needs: TaskDiskNeeds
  readonly #directory: string
  readonly #path: string
  #store: Promise<TaskStore> | undefined
  #adding: PendingAdd[] = []
  #isAdding = false
  #unwrittenBytes = 0

  constructor(needs: TaskDiskNeeds, directory: string) {
    this.#needs = needs
    this.#directory = directory
    this.#path = join(directory, 'tasks.db')
  }

  async exists(): Promise<boolean> {
    return this.#store !== undefined || (await this.#needs.files.facts(this.#path)) !== undefined
  }

  /** @throws {StorageError} */
  async ask<Type extends keyof TaskCalls>(
    type: Type,
    request: TaskCalls[Type]['request'],
  ): Promise<TaskCalls[Type]['answer']> {
    this.#store ??= this.#open()
    return (await this.#store).ask(type, request)
  }

  /**
   * Stores a task. Tasks that arrive during a write are batched into the next write.
   * @returns the task's ID
   * @throws {StorageError}
   */
  async add(task: NewTask): Promise<number> {
    if (this.#unwrittenBytes >= UNWRITTEN_BYTES_MAX) {
      throw new StorageError(
        'P2P_STORAGE_OVERLOADED',
        'Tasks are arriving faster than the disk can store them. Try again later',
      )
    }
    this.#unwrittenBytes += task.sealed.length
    try {
      return await new Promise((resolve, reject) => {
        this.#adding.push({ task, resolve, reject })
        if (!this.#isAdding) void this.#addWaiting()
      })
    } finally {
      this.#unwrittenBytes -= task.sealed.length
    }
  }

  async close(): Promise<void> {
    const store = await this.#store?.catch(() => undefined)
    await store?.end()
  }

  async #open(): Promise<TaskStore> {
    const { files, openStore } = this.#needs
    let store: TaskStore | undefined
    try {
      await files.makeDirectory(this.#directory)
      store = openStore()
      await store.ask('open', { path: this.#path, bytesMax: BYTES_MAX })
      return store
    } catch (error) {
      this.#store = undefined
      await store?.end()
      throw error
    }
  }

  /** Never rejects. */
  async #addWaiting(): Promise<void> {
    this.#isAdding = true
    while (this.#adding.length > 0) {
      const batch = this.#adding.splice(0, BATCH_SIZE_MAX)
      try {
        const { firstId } = await this.ask('add', { tasks: batch.map(({ task }) => task) })
        for (const [index, { resolve }] of batch.entries()) resolve(firstId + index)
      } catch (error) {
        for (const { reject } of batch) reject(error)
      }
    }
    this.#isAdding = false
  }
}
