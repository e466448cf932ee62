import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { COMPARISON } from '../../deploy/contract/comparison.ts'
import { BACKUP_ID, RESTORE_BACKUP, SERVICE_BACKUP } from './service-backups.ts'

const NAME = z.string().min(1).max(128)

export const RESTORE_POINTS = z.object({
  restore_points: describe(
    z.array(
      z.object({
        id: BACKUP_ID,
        time: describe(SERVICE_BACKUP.shape.time, 'When the first of its backups began'),
        backups: z.array(z.object({ ...SERVICE_BACKUP.shape, name: NAME })),
        missing: describe(
          z.array(NAME),
          'Directories that have other backups only. A restore uses their log, or else their nearest',
        ),
      }),
    ),
    'Newest first',
  ),
})
export type RestorePoint = z.infer<typeof RESTORE_POINTS>['restore_points'][number]

export const RESTORE_REQUEST = z.strictObject({
  ...RESTORE_BACKUP.shape,
  name: describe(NAME, 'A service, a data directory or a project'),
  id: describe(
    BACKUP_ID.optional(),
    'A restore point, or any one of its backups. Default: the newest backup of each directory',
  ),
  at: describe(
    z.iso.datetime().optional(),
    'The time to which buckets, and databases with continuous backups, return. Without it and `id`, as late as possible',
  ),
  into: describe(NAME.optional(), 'Another service or project that receives the data'),
  backups: describe(
    z.record(NAME, BACKUP_ID).optional(),
    'The backup of each directory, from the plan that the user has confirmed',
  ),
})
export type RestoreRequest = z.infer<typeof RESTORE_REQUEST>

export const RESTORE_PLAN = z.object({
  backups: describe(z.record(NAME, BACKUP_ID), 'The backup that each directory goes back to'),
  services: describe(z.array(z.string()), 'The services that are stopped meanwhile'),
  comparison: describe(COMPARISON.optional(), 'Only for the data of a project'),
  consequences: describe(z.array(z.string()), 'Show these before asking for confirmation'),
  summary: describe(z.string(), 'What is replaced and how much is lost, in one sentence'),
  warnings: describe(z.array(z.string()), 'The consequences that must be shown even beside the summary'),
})
export type RestorePlan = z.infer<typeof RESTORE_PLAN>

export const DATA_UPGRADE = z.strictObject({
  service: NAME,
  artifact: describe(
    z.string().regex(/^[\da-f]{64}$/, 'is not the digest that p2p deploy has printed'),
    'The bundle with the new image',
  ),
})

export const REPAIR_REQUEST = z.strictObject({
  nodes: describe(z.array(z.string().min(1).max(63)).max(1_024), 'The nodes whose machines are lost'),
  mounted: describe(
    z.array(NAME).max(4_096).optional(),
    'The data directories whose `backup_directory` the new machine has. Omit it if that is unknown',
  ),
})
export type RepairRequest = z.infer<typeof REPAIR_REQUEST>

export const REPAIR_PLAN = z.object({
  directories: z.array(
    z.object({
      name: NAME,
      node_id: describe(z.string(), 'The lost node that had it'),
      service: describe(z.string(), 'A service that uses it'),
      group: describe(z.array(z.string()), 'The services that are restored or started empty together with that one'),
      has_data: z.boolean(),
      source: describe(
        z.enum(['failover', 'standby', 'backup', 'none', 'undecided']),
        'Where it comes back from. `failover` is automatic, `standby` needs a forced failover, and `undecided` needs the user to act first',
      ),
      text: describe(z.string(), 'What happens and what is lost, or what the user has to do'),
      advice: describe(z.string().optional(), 'How to use a standby that may be better than any backup'),
      state: describe(
        z.enum(['due', 'waiting', 'idle']),
        '`due`: the failover, restore or empty start can begin. `idle`: no running service needs the data',
      ),
      backup_directory: describe(z.string().optional(), 'Set if its backups are in a directory of the machines'),
    }),
  ),
  lost_backups: describe(z.array(NAME), 'The data whose backups these nodes stored'),
})
export type RepairPlan = z.infer<typeof REPAIR_PLAN>
