import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'

const DATA_LOSS = z.object({
  extent: describe(
    z.enum(['nothing', 'recent', 'part', 'all', 'unknown']),
    '`recent`: the changes since a backup, or the last ones before a failover',
  ),
  since: describe(z.string().optional(), 'The most recent state that a backup has'),
  text: describe(z.string(), 'Such as `the last 4 s`'),
})
export type DataLoss = z.infer<typeof DATA_LOSS>

const DATA_RISK = z.object({
  cause: z.enum([
    'missing-copies',
    'no-backup',
    'first-backup',
    'backup-failing',
    'backup-inconsistent',
    'backup-beside-data',
    'backup-in-cluster',
    'test-failed',
    'copies-possible',
    'tasks-on-disk',
  ]),
  text: z.string(),
  needs_action: describe(
    z.literal(true).optional(),
    'Set if the data could have a working backup, and nobody has declined one. The status then shows a warning',
  ),
  fix: describe(z.string(), 'What to do. If it names a command, that comes last'),
})
export type DataRisk = z.infer<typeof DATA_RISK>

const DATA_SAFETY = z
  .object({
    name: describe(z.string(), 'A data directory, or `PROJECT/tasks`'),
    kind: z.enum(['database', 'bucket', 'volume', 'tasks']),
    project: z.string().optional(),
    services: z.array(z.string()),
    stored_in: describe(z.string().optional(), 'For tasks: the database that has them'),
    has_data: z.boolean(),
    state: describe(z.enum(['safe', 'at-risk', 'unknown']), '`safe`: it has no risks, and all is known'),
    copies: z.object({
      complete: describe(z.int().optional(), 'How many are up to date and online. Absent if that is unknown'),
      wanted: z.int(),
      nodes: z.array(z.string()),
    }),
    machine_loss: describe(DATA_LOSS, 'What the loss of one machine would cost now, at worst'),
    total_loss: describe(DATA_LOSS, 'What the loss of all machines would cost now'),
    backups_to: describe(z.string().optional(), 'Absent if no backups are scheduled'),
    tested_restore: describe(z.object({ time: z.string(), is_good: z.boolean() }).optional(), 'The last one, if any'),
    risks: describe(z.array(DATA_RISK), 'The most urgent comes first'),
    lacks: describe(
      z.array(z.enum(['backups', 'copies'])),
      'What it would get as new data, once the cluster has a default destination or enough nodes',
    ),
    offers: describe(z.array(z.enum(['backups', 'copies'])), 'Those of `lacks` that are possible now'),
  })
  .register(SCHEMA_DOCS, { id: 'DataSafety' })
/** Whether one database, bucket, volume or task queue is safe. */
export type DataSafety = z.infer<typeof DATA_SAFETY>

export const DATA_SAFETY_LIST = z.object({ data: z.array(DATA_SAFETY) })

/** Gives databases and buckets without `copies: 1` the copies that have become possible. */
export interface CopyGrowth {
  /** Returns the change that adds them, and keeps everything else. @throws {DeployError} P2P_DEPLOY_REFUSED if there are none */
  requestFor(project: string, rights: ProjectRequest['rights']): Promise<ProjectRequest>
}

export function copiesText({ copies: { complete, wanted }, stored_in: database }: DataSafety): string {
  return `${complete ?? 'unknown'} of ${wanted}${database === undefined ? '' : `, in ${database}`}`
}
