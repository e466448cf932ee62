import type { TaskList } from './task-list.ts'

/** The tasks of a method or service, in the whole cluster, that have yet to succeed. */
export interface UnfinishedTasks {
  /** Includes the dead-lettered tasks. */
  count: number
  deadLettered: number
  /** The others. Those that are running are due at 0. */
  listed: { id: string; dueAtMs: number }[]
  /** Whether `listed` has them all. */
  isComplete: boolean
}

/** @param lists the response of every node, or undefined where one has failed @returns undefined if any tasks are unknown */
export function unfinishedTasksIn(lists: readonly (TaskList | undefined)[]): UnfinishedTasks | undefined {
  const found: UnfinishedTasks = { count: 0, deadLettered: 0, listed: [], isComplete: true }
  for (const list of lists) {
    if (!list || list.databases?.some(({ unknown }) => unknown !== undefined)) return undefined

    found.count += list.waiting + list.aside
    found.deadLettered += list.aside
    found.isComplete &&= list.next_cursor === undefined
    for (const { task, state, next_at_ms: dueAtMs } of list.tasks)
      if (state !== 'aside') found.listed.push({ id: task, dueAtMs: state === 'running' ? 0 : dueAtMs })
  }
  return found
}
