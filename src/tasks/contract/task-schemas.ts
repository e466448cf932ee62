/* The requests and responses of `/api/tasks`. */
import { z } from 'zod'
import { STATE_COUNTS } from './task-list.ts'
import { TASK_STATES, STATE_CHOICES, TASKS_PER_PAGE_MAX, TASK_CURSOR, TASK_ID_PATTERN } from './task-filters.ts'

export const TASK_CHANGES = ['retry', 'cancel', 'drop'] as const
export const TASK_ACTIONS = [...TASK_CHANGES, 'signal'] as const
export type TaskAction = (typeof TASK_ACTIONS)[number]

const NAME = z.string().min(1).max(128)
const STATE = z.enum(STATE_CHOICES).describe('`unfinished` is waiting, running, sleeping or dead')

export const TASK_CRITERIA = z.strictObject({
  state: STATE,
  project: NAME.optional(),
  method: NAME.optional().describe('SERVICE or SERVICE/METHOD'),
  tenant: z.string().min(1).max(256).optional(),
  id: z.string().min(1).max(512).optional().describe("A task's ID, or the `id` with which it was queued"),
  node: NAME.optional().describe("Only the tasks on this node's disk, or in a database whose primary it has"),
})
export type TaskCriteria = z.infer<typeof TASK_CRITERIA>

export const TASKS_QUERY = TASK_CRITERIA.extend({
  state: STATE.default('unfinished'),
  limit: z.coerce.number().int().min(1).max(TASKS_PER_PAGE_MAX).default(100),
  cursor: z.string().regex(TASK_CURSOR).optional().describe('`next_cursor` of the previous page'),
})

export const TASK_PARAMS = z.object({ task: z.string().regex(TASK_ID_PATTERN, "expected a task's ID") })

export const SIGNAL_REQUEST = z.strictObject({
  name: NAME.describe('The name that the task passes to `waitFor`'),
  data: z.unknown().optional().describe('What `waitFor` returns. The default is `true`'),
})

const LISTED_TASK = z.object({
  task: z.string().describe('Its ID'),
  state: z.enum(TASK_STATES),
  method: z.string(),
  attempts: z.int().describe('The number of attempts that have failed'),
  added_at_ms: z.number(),
  next_at_ms: z
    .number()
    .describe('When it is due or, once it has finished, when that was. 2^53 - 1 if it waits without a timeout'),
  reason: z.string().describe('Why it has failed last, is waiting or was cancelled'),
  waits_for: z.array(z.string()).optional().describe('The signals for which it sleeps'),
  id: z.string().optional().describe('The `id` with which it was queued'),
  tenant: z.string().optional(),
  node_id: z.string().describe('The node that has its queue'),
  database: z.string().optional().describe('The database that holds it, unless it is on the disk of the node'),
})
export type ListedTask = z.infer<typeof LISTED_TASK>

const UNKNOWN_STORES = z
  .array(z.object({ node_id: z.string().optional(), database: z.string().optional(), reason: z.string() }))
  .describe('The nodes and databases that did not respond. Their tasks are not included')
export type UnknownStore = z.infer<typeof UNKNOWN_STORES>[number]

export const TASK_PAGE = z.object({
  tasks: z.array(LISTED_TASK).describe('Dead-lettered tasks first, then newest first'),
  next_cursor: z.string().optional().describe('Pass it as `cursor` to get the next page; absent on the last page'),
  counts: STATE_COUNTS.describe('The number of tasks in each state that match the rest of the filter'),
  nodes: z.array(z.object({ node_id: z.string(), counts: STATE_COUNTS })).describe("Each node's share of the counts"),
  unknown: UNKNOWN_STORES,
})
export type TaskPage = z.infer<typeof TASK_PAGE>

export const CHANGED_TASKS = z.object({ changed: z.int(), unknown: UNKNOWN_STORES })
export type ChangedTasks = z.infer<typeof CHANGED_TASKS>

const TIMELINE_ENTRY = z.object({
  kind: z.enum(['step', 'sleep', 'wait', 'signal', 'attempt']),
  name: z.string().describe('For an attempt, its number'),
  outcome: z.enum(['succeeded', 'failed', 'interrupted', 'timed-out', 'cancelled', 'pending']),
  started_at_ms: z.number(),
  ended_at_ms: z.number().optional().describe('Absent while it is pending'),
  until_ms: z.number().optional().describe('When a pending sleep ends, or a pending wait times out'),
  node_id: z.string().optional(),
  value: z.unknown().optional().describe("A step's value or a signal's data"),
  error: z
    .object({
      name: z.string(),
      message: z.string(),
      code: z.string().optional(),
      stack: z.array(z.string()).optional(),
    })
    .optional(),
})
export type TimelineEntry = z.infer<typeof TIMELINE_ENTRY>

export const TASK_DETAILS = LISTED_TASK.extend({
  project: z.string().optional().describe('That of its method'),
  queued_by: z.string().optional().describe('The service that queued it, or published its event'),
  key: z.string().optional(),
  trace_id: z.string().optional(),
  params: z.unknown().optional(),
  result: z.unknown().optional(),
  progress: z.unknown().optional(),
  timeline: z.array(TIMELINE_ENTRY).describe('Oldest first'),
  actions: z.array(z.enum(TASK_ACTIONS)).describe('What the caller can do with it now'),
  notes: z.array(z.string()).describe('What is not shown, and why'),
})
export type TaskDetails = z.infer<typeof TASK_DETAILS>
