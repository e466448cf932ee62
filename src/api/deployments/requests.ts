import { z } from 'zod'
import { TRANSACTION_OPERATIONS_MAX } from '../../base/store/control-store.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { COUNT, DIGEST, PROJECT_NAME, SERVICE_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { WANTED_HOST } from '../../deploy/contract/project-schemas.ts'
import { SERVICE_COMMAND } from '../../deploy/contract/service-command.ts'
import { WATCH_QUERY } from '../server/watch-query.ts'
import { SECRET_MODES } from '../../deploy/contract/secrets.ts'
import { RECOVERY_CHOICES } from '../../deploy/contract/recovery-choice.ts'
import { DUMP_OPTIONS } from '../../databases/contract/database-schemas.ts'

export const BEGIN_UPLOAD_BODY = z.strictObject({
  digest: DIGEST,
  size_bytes: z.int().min(1).max(Number.MAX_SAFE_INTEGER),
  diff_id: DIGEST.optional(),
})

export const LAYERS_QUERY = z.strictObject({
  diff_ids: z.string().regex(/^[0-9a-f]{64}(,[0-9a-f]{64}){0,31}$/, 'must be 1 to 32 digests, separated by commas'),
})

export const IMAGES_QUERY = z.strictObject({ service: SERVICE_NAME.optional(), project: SERVICE_NAME.optional() })

export const SEGMENTS_QUERY = z.strictObject({ service: SERVICE_NAME })

export const UPLOAD_PART_QUERY = z.strictObject({
  offset: z
    .string()
    .regex(/^\d{1,15}$/, 'must be a whole number')
    .transform(Number)
    .register(SCHEMA_DOCS, {
      description: 'Byte offset of this part in the bundle: the `offset` from the previous response',
    }),
})

export const SCALE_DEPLOYMENT_BODY = z.strictObject({ count: COUNT })

export const START_QUERY = z.object({
  run: z.enum(['true', 'false']).optional().register(SCHEMA_DOCS, {
    description: 'With `false`, a scheduled job waits for its next time instead of running now',
  }),
})

export const NUMBER_TEXT = z
  .string()
  .regex(/^[1-9]\d{0,15}$/, 'must be a whole number, 1 or more')
  .transform(Number)

const FLAG_TEXT = z.enum(['true', 'false']).optional()

export const ROLLBACK_PREVIEW_QUERY = z.strictObject({ generation: NUMBER_TEXT.optional(), force: FLAG_TEXT })

export const ROLLBACK_PROJECT_QUERY = z.strictObject({ revision: NUMBER_TEXT.optional(), force: FLAG_TEXT })

export const UNDO_BODY = z
  .strictObject({
    revision: describe(
      z.int().min(1).optional(),
      'Defaults to a recent change that has failed its trial, or else to the latest',
    ),
    force: describe(z.boolean().optional(), 'As for a rollback'),
  })
  .nullish()

export const ROLLBACK_PROJECT_BODY = z
  .strictObject({
    revision: describe(z.int().min(1).optional(), 'Defaults to the last successful revision before what is running'),
    force: describe(
      z.boolean().optional(),
      'Replace a deploy in progress, and roll back even if a volume would be left unused',
    ),
  })
  .nullish()

export const DEPLOYMENTS_QUERY = WATCH_QUERY.extend({
  for_project: describe(
    PROJECT_NAME.optional(),
    "Leaves out other projects' services, but not those without a project",
  ),
})

export const OPERATIONS_QUERY = WATCH_QUERY.extend({
  subject: describe(z.string().max(128).optional(), 'Only the operations on this project, service or node'),
})

export const DRAIN_QUERY = z.object({
  keep_data: describe(FLAG_TEXT, 'With `true`, the services that have data on the node stay there'),
})

export const ROUTE_SERVICE_BODY = z.strictObject({
  hosts: z.array(WANTED_HOST).max(64).default([]),
  generation: describe(z.int().min(1).optional(), 'The rollout that must succeed first'),
})

export const ROLLBACK_DEPLOYMENT_BODY = z
  .strictObject({
    generation: z
      .int()
      .min(1)
      .optional()
      .register(SCHEMA_DOCS, { description: 'Defaults to the last successful generation before the current one' }),
    force: z
      .boolean()
      .optional()
      .register(SCHEMA_DOCS, { description: "Roll back even if a container's volume would be left unused" }),
    fingerprint: z.string().max(64).optional().register(SCHEMA_DOCS, {
      description: 'From a preview. The rollback is refused if it would now do something else',
    }),
  })
  .nullish()

export const CONFIRM_RECOVERY_BODY = z.strictObject({
  services: z.enum(RECOVERY_CHOICES).default('nodes'),
  hosts: z.enum(RECOVERY_CHOICES).optional(),
})

export const SET_SECRET_BODY = z.strictObject({
  value: z.string().min(1).register(SCHEMA_DOCS, { description: 'At most 64 KiB of UTF-8' }),
  mode: z.enum(SECRET_MODES).optional().register(SCHEMA_DOCS, {
    description:
      '`rollout` (default) updates the services that use the secret. `store` leaves that to their next deploy. `compare` changes nothing and only reports `is_unchanged`',
  }),
})

export const SET_SECRETS_BODY = z.strictObject({
  secrets: z
    .array(z.strictObject({ name: z.string().min(1).max(128), value: SET_SECRET_BODY.shape.value }))
    .min(1)
    .max(TRANSACTION_OPERATIONS_MAX, `must be at most ${TRANSACTION_OPERATIONS_MAX} at a time. Split them up`)
    .refine((all) => new Set(all.map(({ name }) => name)).size === all.length, 'must not have a name twice'),
})

export const CANCEL_OPERATION_BODY = z
  .strictObject({
    force: describe(z.boolean().optional(), 'End an operation that is being undone, without undoing anything more'),
  })
  .nullish()

export const DATABASE_URL_BODY = z.strictObject({ port: z.int().min(1).max(65_535) })

export const DATABASE_SHELL_BODY = z.strictObject({
  args: describe(z.array(z.string().max(32_768)).max(128).default([]), 'Arguments for the client'),
  is_admin: describe(z.boolean().default(false), "Sign in as the server's admin instead of as an app"),
  attach: SERVICE_COMMAND.shape.attach,
})

export const DATABASE_IMPORT_BODY = DUMP_OPTIONS.pick({ replace: true })
export const DATABASE_EXPORT_BODY = DUMP_OPTIONS.pick({ database: true })

export const SWITCHOVER_BODY = z.strictObject({ to: z.string().max(63).optional() })
export const FAILOVER_BODY = z.strictObject({ accept_loss: z.boolean().default(false) })
export const ACTIVITY_QUERY = z.object({
  values: z
    .enum(['true', 'false'])
    .optional()
    .describe("Shows the values in the sessions' statements. Only for those who may open the database's client"),
})
export const REBUILD_BODY = z.strictObject({ node_id: z.string().max(63) })

export const CREATE_PROJECT_BODY = z.strictObject({ name: PROJECT_NAME })

export const MIGRATE_QUERY = z.strictObject({
  all: describe(z.enum(['true', 'false']).optional(), 'Run every release command, even over data that is newer'),
})

export const HOST_COMPARISON_QUERY = z.strictObject({
  host: z.string().min(1).max(1_024),
  service: describe(z.string().max(63).optional(), 'Omit it to preview the removal of the host'),
})
