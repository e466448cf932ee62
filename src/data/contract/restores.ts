import { z } from 'zod'
import { describe } from '../../base/schema-docs.ts'
import { BACKUP_ID, RESTORE_BACKUP, SERVICE_BACKUP } from './service-backups.ts'

const NAME = z.string().min(1).max(128)

export const RESTORE_POINTS = z.object({
  restore_points: describe(
    z.array(
      z.object({
        id: BACKUP_ID,
        time: describe(SERVICE_BACKUP.shape.time, 'When the first of its backups began'),
        backups: z.array(z.object({ ...SERVICE_BACKUP.shape, name: NAME })),
        missing: describe(z.array(NAME), 'Directories that have other backups only. A restore uses their nearest'),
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
    'The time to which a continuous backup returns the database. Without it and `id`, as late as possible',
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
