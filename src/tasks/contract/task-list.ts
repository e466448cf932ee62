import { z } from 'zod'
import { TASK_STATES } from './task-filters.ts'

/** The same, as `system/list_tasks` names them. `aside` is its name for `dead`. */
export const LISTED_STATES = ['waiting', 'running', 'sleeping', 'succeeded', 'aside', 'cancelled'] as const

export const STATE_COUNTS = z.record(z.enum(TASK_STATES), z.int())
export type TaskStates = z.infer<typeof STATE_COUNTS>

export const TASK_LIST = z.object({
  waiting: z
    .int()
    .describe('Total number of waiting, running and sleeping tasks that match the filter, across all pages'),
  aside: z.int().describe('Total number of dead-lettered tasks that match the filter, across all pages'),
  states: STATE_COUNTS.optional().describe('The number of tasks in each state that match the rest of the filter'),
  next_cursor: z.string().optional().describe('Pass it as `cursor` to get the next page; absent on the last page'),
  databases: z
    .array(
      z.object({
        service: z.string(),
        waiting: z.int().optional(),
        aside: z.int().optional(),
        unknown: z.string().optional().describe('Why its tasks are missing from the list'),
      }),
    )
    .optional()
    .describe('The databases whose tasks the node runs, with their share of the counts'),
  tasks: z.array(
    z.object({
      task: z.string().describe('Its ID'),
      database: z.string().optional().describe('The database that holds it, unless it is on the disk of the node'),
      state: z.enum(LISTED_STATES),
      method: z.string(),
      attempts: z.int(),
      added_at_ms: z.number(),
      next_at_ms: z.number().describe('When it is due or, once it has finished, when that was'),
      reason: z.string().describe('Why it has failed last, is waiting or was cancelled'),
      tenant: z.string().optional().describe('Only users get it'),
    }),
  ),
})

/** Result of `system/list_tasks`. */
export type TaskList = z.infer<typeof TASK_LIST>
