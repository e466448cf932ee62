import { join } from 'node:path'
import type { Files } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import { sealTask, unsealTask } from './sealed-task.ts'
import { originOf, type TaskFacts, type TaskFilter, type TaskRequest, type TaskSelection } from './task.ts'
import type {
  DueQuery,
  DueTasks,
  ListedTasks,
  StoredTask,
  StoreStats,
  TaskPage,
  TaskRow,
  TaskStore,
  TaskUpdate,
} from './task-store.ts'
import type { SealedTask, TaskCalls } from './thread/task-messages.ts'

const BYTES_MAX = 1024 ** 3

/** A database that runs in its own thread. */
export interface TaskThread {
  ask<Type extends keyof TaskCalls>(type: Type, request: TaskCalls[Type]['request']): Promise<TaskCalls[Type]['answer']>
  end(): Promise<void>
}

export interface TaskDiskNeeds {
  files: Pick<Files, 'facts' | 'makeDirectory'>
  random: Random
  openThread: () => TaskThread
  /** Returns the 32-byte key that encrypts tasks. It must be stable across restarts. */
  key: () => Promise<Uint8Array>
}

/** Keeps tasks on this node's disk, encrypted. The table is opened lazily, because most nodes never queue a task. */
export class TaskDisk implements TaskStore {
  readonly #needs: TaskDiskNeeds
  readonly #directory: string
  readonly #path: string
  #thread: Promise<TaskThread> | undefined
  #labelled: Promise<void> | undefined

  constructor(needs: TaskDiskNeeds, directory: string) {
    this.#needs = needs
    this.#directory = directory
    this.#path = join(directory, 'tasks.db')
  }

  async exists(): Promise<boolean> {
    return this.#thread !== undefined || (await this.#needs.files.facts(this.#path)) !== undefined
  }

  async add(rows: readonly TaskRow[]): Promise<number[]> {
    const key = await this.#needs.key()
    const tasks = rows.map(({ text, ...row }) => ({ ...row, sealed: sealTask(text, key, this.#needs.random) }))
    const { firstId } = await this.#ask('add', { tasks })
    return rows.map((_, index) => firstId + index)
  }

  async claim(query: DueQuery): Promise<DueTasks> {
    const due = await this.#ask('due', query)
    return { ...due, tasks: await this.#unsealed(due.tasks) }
  }

  /** A claim changes nothing on disk. */
  async release(): Promise<void> {}

  async fail(update: TaskUpdate): Promise<void> {
    await this.#ask('failed', update)
  }

  async remove(tasks: readonly Pick<TaskFacts, 'id'>[]): Promise<void> {
    await this.#ask('ended', { ids: tasks.map(({ id }) => id) })
  }

  async retry(filter: TaskFilter, nowMs: number): Promise<number> {
    return (await this.#ask('retry', { filter, nowMs })).changed
  }

  async drop(filter: TaskFilter): Promise<number> {
    return (await this.#ask('drop', { filter })).changed
  }

  list(filter: TaskFilter, page: TaskPage): Promise<ListedTasks> {
    return this.#ask('list', { filter, ...page })
  }

  async read(selection: TaskSelection, afterId: number): Promise<StoredTask[]> {
    await this.#requireLabels()
    return this.#unsealed(await this.#ask('read', { selection, afterId }))
  }

  async stats(nowMs: number, limit: number): Promise<StoreStats> {
    // On a full disk, the tasks are counted without their origins.
    await this.#requireLabels().catch(() => {})
    return this.#ask('stats', { nowMs, limit })
  }

  async close(): Promise<void> {
    const thread = await this.#thread?.catch(() => undefined)
    await thread?.end()
  }

  async #ask<Type extends keyof TaskCalls>(
    type: Type,
    request: TaskCalls[Type]['request'],
  ): Promise<TaskCalls[Type]['answer']> {
    this.#thread ??= this.#open()
    return (await this.#thread).ask(type, request)
  }

  async #open(): Promise<TaskThread> {
    const { files, openThread } = this.#needs
    let thread: TaskThread | undefined
    try {
      await files.makeDirectory(this.#directory)
      thread = openThread()
      await thread.ask('open', { path: this.#path, bytesMax: BYTES_MAX })
      return thread
    } catch (error) {
      this.#thread = undefined
      await thread?.end()
      throw error
    }
  }

  async #unsealed(tasks: readonly SealedTask[]): Promise<StoredTask[]> {
    if (tasks.length === 0) return []

    const key = await this.#needs.key()
    return tasks.map(({ sealed, ...facts }) => ({ ...facts, text: () => unsealTask(sealed, key) }))
  }

  #requireLabels(): Promise<void> {
    this.#labelled ??= this.#label().catch((error: unknown) => {
      this.#labelled = undefined
      throw error
    })
    return this.#labelled
  }

  /** Completes step 3 of `thread/schema-steps.ts`. */
  async #label(): Promise<void> {
    let labels: { id: number; origin: string }[] = []
    do {
      const unlabelled = await this.#unsealed(await this.#ask('label', { labels }))
      labels = unlabelled.map((task) => ({ id: task.id, origin: readOrigin(task) }))
    } while (labels.length > 0)
  }
}

function readOrigin(task: StoredTask): string {
  try {
    return originOf(JSON.parse(task.text()) as TaskRequest)
  } catch {
    // Its next attempt reports the damage.
    return ''
  }
}
