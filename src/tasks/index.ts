export { createTaskQueue, type TaskQueue } from './task-queue.ts'
export type { TaskList } from './contract/task-list.ts'
export { taskMethods } from './task-methods.ts'
export type { QueueStats } from './task.ts'
