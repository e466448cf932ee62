import type { Task } from '../sdk/task.ts'
import { misuseError } from './task-error.ts'

function notTask(member: string): Error {
  return misuseError(
    `task.${member} works only in a task, and this method was called directly. Queue it with proxy.SERVICE.later.METHOD, and wait for it with tasks.result if you need to`,
  )
}

/** The `task` of a direct call. Its steps do not simply run, because nothing would resume the method after a crash. */
export const NO_TASK: Task = {
  get id(): string {
    throw notTask('id')
  },
  attempt: 0,
  step: () => Promise.reject(notTask('step')),
  sleep: () => Promise.reject(notTask('sleep')),
  waitFor: () => Promise.reject(notTask('waitFor')),
  progress: () => {},
}

// Logging or copying a call must not throw.
Object.defineProperty(NO_TASK, 'id', { enumerable: false })
