import type { TaskCalls } from '../thread/task-messages.ts'
import { taskFromEarlier } from './earlier-task.ts'
import type { EarlierTasks, SqlValue, TaskChanges, TaskStore } from './task-store.ts'

/** A `TaskTable`, which on a node runs in its own thread. */
export interface TaskThread {
  ask<Type extends keyof TaskCalls>(type: Type, request: TaskCalls[Type]['request']): Promise<TaskCalls[Type]['answer']>
  end(): Promise<void>
}

/** Keeps tasks in SQLite. */
export class SqliteStore implements TaskStore {
  /** Only a request that fails shows that it cannot be used. */
  readonly closed = new Promise<string>(() => {})
  readonly #thread: TaskThread
  readonly #nodeId: string

  private constructor(thread: TaskThread, nodeId: string) {
    this.#thread = thread
    this.#nodeId = nodeId
  }

  static async open(thread: TaskThread, nodeId: string, request: TaskCalls['open']['request']): Promise<SqliteStore> {
    try {
      await thread.ask('open', request)
    } catch (error) {
      await thread.end()
      throw error
    }
    return new SqliteStore(thread, nodeId)
  }

  read<Row>(sql: string, values: readonly SqlValue[] = []): Promise<Row[]> {
    return this.#thread.ask('query', { sql, values }) as Promise<Row[]>
  }

  search<Row>(sql: string, values?: readonly SqlValue[]): Promise<Row[]> {
    return this.read(sql, values)
  }

  isIn(parameter: string): string {
    return `IN (SELECT value FROM json_each(${parameter}))`
  }

  rowsOf(parameter: string, table: string): string {
    return `json_each(${parameter}) AS ${table}`
  }

  async write(changes: TaskChanges): Promise<void> {
    await this.#thread.ask('write', changes)
  }

  async earlierTasks(): Promise<EarlierTasks | undefined> {
    const nodeId = this.#nodeId
    const rows = await this.#thread.ask('earlier', null)
    const lastId = rows.at(-1)?.id
    if (lastId === undefined) return undefined

    const tasks = rows.map((row) => taskFromEarlier({ ...row, id: `${nodeId}:${row.id}` }))
    return {
      tasks: tasks.map((task) => ({ ...task, request: { ...task.request, nodeId } })),
      remove: async () => void (await this.#thread.ask('removeEarlier', { lastId })),
    }
  }

  close(): Promise<void> {
    return this.#thread.end()
  }
}
