import { z } from 'zod'
import { TASK_STATES } from './task-list.ts'

/* The requests with which nodes pass tasks to each other, and with which the leader has them moved or erased. */

const NAME = z.string().max(128)
const NAMES = z.array(NAME).max(4_096)

const TASK_REQUEST = z.object({
  method: z.string(),
  params: z.unknown(),
  service: NAME,
  publisher: NAME.optional(),
  isToSibling: z.boolean().optional(),
  projectId: NAME.optional(),
  targetId: NAME.optional(),
  subject: z.object({ user: z.string(), tenant: z.string(), language: z.string() }).partial().optional(),
  traceId: z.string().max(32),
  parentSpanId: z
    .string()
    .regex(/^[\da-f]{16}$/)
    .optional(),
  hops: z.int().min(0),
})

export const TAKE_TASKS = z.object({
  database: NAME.optional(),
  tasks: z.array(
    z.object({
      request: TASK_REQUEST,
      addedMs: z.number(),
      dueMs: z.number(),
      state: z.enum(TASK_STATES).optional(),
      attempts: z.int().min(0).optional(),
      reason: z.string().optional(),
    }),
  ),
})

/** A failure is a result, because errors would open the circuit breaker for the other databases of the node. */
export type TakenTasks = { ids: number[] } | { failure: string; isFull: boolean }

/** A store of tasks: a node's disk, or a database whose primary is on that node. */
const STORE = z.object({ nodeId: NAME, database: NAME.optional() })
export type TaskDestination = z.infer<typeof STORE>

export const MOVE_TASKS = z.object({
  /** Absent for the node's own disk. */
  database: NAME.optional(),
  /** Limits it to the tasks of one project. */
  project: z.object({ id: NAME, services: NAMES }).optional(),
  to: STORE,
})
export type TaskMove = z.infer<typeof MOVE_TASKS>

export const ERASE_TASKS = z.object({
  /** Those of a deleted project. */
  services: NAMES,
  /** Set if another project has taken its name. */
  successorId: NAME.optional(),
})
export type TaskErasure = z.infer<typeof ERASE_TASKS>
