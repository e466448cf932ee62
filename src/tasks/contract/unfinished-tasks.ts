import type { TaskList } from './task-list.ts'

/** The tasks of a method or service, in the whole cluster, that have yet to succeed. */
export interface UnfinishedTasks {
  /** Includes the dead-lettered tasks. */
  count: number
  deadLettered: number
  /** The others, as far as the nodes have listed them. */
  listed: { id: string; dueAtMs: number }[]
}

/** @param lists the response of every node, or undefined where one has failed @returns undefined if any tasks are unknown */
export function unfinishedTasksIn(lists: readonly (TaskList | undefined)[]): UnfinishedTasks | undefined {
  const found: UnfinishedTasks = { count: 0, deadLettered: 0, listed: [] }
  for (const list of lists) {
    if (!list || list.databases?.some(({ unknown }) => unknown !== undefined)) return undefined

    found.count += list.waiting + list.aside
    found.deadLettered += list.aside
    for (const { task, state, next_at_ms: dueAtMs } of list.tasks)
      if (state === 'waiting') found.listed.push({ id: task, dueAtMs })
  }
  return found
}
