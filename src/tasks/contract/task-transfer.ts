import { z } from 'zod'

/* The requests with which the leader has tasks moved or erased. */

const NAME = z.string().max(128)
const NAMES = z.array(NAME).max(4_096)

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
