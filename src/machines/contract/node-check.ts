import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { DataSafety } from './data-safety.ts'

const strings = (description: string) => describe(z.array(z.string()), description)

const NODE_LOSS = z
  .object({
    node_id: z.string(),
    is_offline: describe(z.boolean(), 'Whether the node is already lost'),
    stays_down: strings('Services that would be down or unreachable until the node returns or a user acts'),
    affected: strings('Services that would keep running, but need one that stays down'),
    pauses: strings('Services that run only on this node, and would start on another after at most 30 s'),
    loses_control: describe(z.boolean(), 'Whether the cluster would have no leader'),
    data_at_risk: z.array(
      z.object({
        name: describe(z.string(), 'A data directory, or `PROJECT/tasks` for the tasks on the disk of the node'),
        since: describe(
          z.string().optional(),
          'The time of its backup on another machine. Absent if all of it would be lost',
        ),
        text: z.string(),
      }),
    ),
    visitors: describe(
      z.array(z.string()).optional(),
      'What visitors would see, if the node is one of several gateways',
    ),
    causes: strings('Sentences that explain the other fields'),
    fixes: strings('What to change, so that the loss does less harm'),
  })
  .register(SCHEMA_DOCS, { id: 'NodeLoss' })
/** What the loss of one node would do. */
export type NodeLoss = z.infer<typeof NODE_LOSS>

export const NODE_CHECK = z.object({ nodes: z.array(NODE_LOSS) })

const PROJECT_LOSS = z.object({
  survives: describe(
    z.boolean(),
    'Whether the project recovers from the loss of any one node by itself, with all its data',
  ),
  text: describe(z.string(), 'What the worst loss would cost, and what would change that'),
})
export type ProjectLoss = z.infer<typeof PROJECT_LOSS>

export const PROJECT_CHECK = z.object({
  loss: describe(
    PROJECT_LOSS.optional(),
    'Absent for a preview, for a project that runs nothing, and while a new leader does not know',
  ),
})

export interface NodeCheck {
  /** Returns a row for every online node, and for every offline node that something is waiting for. */
  run(): Promise<NodeLoss[]>
  ofProject(project: string): Promise<ProjectLoss | undefined>
  /** Says whether each database, bucket, volume and task queue is safe, apart from those of previews. */
  dataSafety(): DataSafety[]
}
