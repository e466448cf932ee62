import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'

const SERVICE = z.string().max(128)
const COUNT = z.int().min(0)

const FINISHED = describe(COUNT.optional(), 'The tasks that are kept after they have finished. `count` has all others')

const ORIGINS = z
  .array(
    z.object({
      service: SERVICE,
      count: COUNT,
      finished: FINISHED,
      is_queueing: describe(z.literal(true).optional(), 'Set if it has queued one in the last minute'),
    }),
  )
  .max(512)

/** Which tasks a node has, for the leader, which moves them and reports their loss. */
export const TASK_HOLDINGS = z.object({
  origins: describe(ORIGINS, "The tasks on the node's own disk, by the service that has queued them"),
  databases: describe(
    z
      .array(
        z.object({
          service: SERVICE,
          count: COUNT.optional(),
          finished: FINISHED,
          origins: describe(
            ORIGINS.optional(),
            "For the cluster's own database: its tasks, by the service that has queued them",
          ),
          problem: describe(
            z.string().max(1_000).optional(),
            'Why the node has been unable to open its tasks for a while',
          ),
        }),
      )
      .max(512),
    'The databases whose tasks the node runs',
  ),
})
export type TaskHoldings = z.infer<typeof TASK_HOLDINGS>

/** The tasks of one project that only one node's disk has. */
export interface HeldTasks {
  nodeId: string
  /** Undefined for those of services outside projects. */
  project: string | undefined
  count: number
}
