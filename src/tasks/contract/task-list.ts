import { z } from 'zod'

/** `waiting`: queued for an attempt. `aside`: dead-lettered until a user retries or drops it. */
export const TASK_STATES = ['waiting', 'aside'] as const
export type TaskState = (typeof TASK_STATES)[number]

export const TASK_LIST = z.object({
  waiting: z.int().describe('Total number of waiting tasks that match the filter, across all pages'),
  aside: z.int().describe('Total number of dead-lettered tasks that match the filter, across all pages'),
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
      task: z.string().describe('NODE:NUMBER, or DATABASE:NUMBER'),
      database: z.string().optional().describe('The database that holds it, unless it is on the disk of the node'),
      state: z.enum(TASK_STATES),
      method: z.string(),
      attempts: z.int(),
      added_at_ms: z.number(),
      next_at_ms: z.number().describe('Time of the next attempt'),
      reason: z.string().describe('Why the last attempt failed'),
    }),
  ),
})

/** Result of `system/list_tasks`. */
export type TaskList = z.infer<typeof TASK_LIST>
