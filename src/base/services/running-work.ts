import { plural } from '../text/plural.ts'

/** The tasks and calls that instances are running. Streams do not count, because they may never end. */
export interface RunningWork {
  tasks: number
  calls: number
}

export function totalWork(parts: readonly RunningWork[]): RunningWork {
  const sum = (kind: keyof RunningWork): number => parts.reduce((total, part) => total + part[kind], 0)
  return { tasks: sum('tasks'), calls: sum('calls') }
}

export function hasWork({ tasks, calls }: RunningWork): boolean {
  return tasks + calls > 0
}

/** Formats work as `2 tasks and 1 call`. */
export function workText({ tasks, calls }: RunningWork): string {
  if (calls === 0) return plural(tasks, 'task')
  return tasks === 0 ? plural(calls, 'call') : `${plural(tasks, 'task')} and ${plural(calls, 'call')}`
}

/** Describes an instance that has been replaced, and has not exited yet. */
export function finishingText(instance: RunningWork & { id: string }, nodeId: string): string {
  const activity = hasWork(instance) ? `is finishing ${workText(instance)}` : 'is still stopping'
  return `The old instance ${instance.id} on ${nodeId} ${activity}`
}
