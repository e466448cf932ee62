import { z } from 'zod'
import { DEPLOYMENT_STATUS, HISTORY_ENTRY, ROLLOUT } from './deployment-schemas.ts'
import { RECOVERY_DIFFERENCES } from './recovery.ts'
import { HOST_DIFFERENCES } from '../../gateway/contract/host-recovery.ts'
import { RECOVERY_SOURCES } from '../../base/cluster/recovery.ts'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

export const DEPLOYMENT_VARIABLES = z.object({ env: z.record(z.string(), z.string()) })

export const SECRET = z
  .object({
    name: z.string(),
    version: z.int().register(SCHEMA_DOCS, { description: 'Incremented each time the value changes' }),
    updated_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
    by: z.string(),
    used_by: z
      .array(z.string())
      .register(SCHEMA_DOCS, { description: 'Services whose deployment references the secret' }),
    login_of: z.string().optional().register(SCHEMA_DOCS, {
      description:
        "In a list: the database whose apps sign in with this secret. It changes only by that database's rotation",
    }),
    is_unchanged: z
      .literal(true)
      .optional()
      .register(SCHEMA_DOCS, { description: 'Present after a PUT if the secret already had that value' }),
    is_new: z
      .literal(true)
      .optional()
      .register(SCHEMA_DOCS, { description: 'Present after a PUT that created the secret' }),
    warnings: z
      .array(z.string())
      .optional()
      .register(SCHEMA_DOCS, { description: 'Present after a PUT if the value would break a URL in a variable' }),
  })
  .register(SCHEMA_DOCS, { id: 'Secret' })

export const DEPLOYMENTS = z.object({ deployments: z.array(DEPLOYMENT_STATUS) })

export const DEPLOYMENT_HISTORY = z.object({ history: z.array(HISTORY_ENTRY) })

export const LATEST_ROLLOUT = z.object({ rollout: ROLLOUT.optional() })

export const SECRETS = z.object({ secrets: z.array(SECRET) })

export const RECOVERY = RECOVERY_DIFFERENCES.extend(HOST_DIFFERENCES.shape)
  .partial()
  .extend({
    pending_since: z.iso.datetime().nullable().register(SCHEMA_DOCS, {
      description: 'Null if no recovery is pending, in which case the other fields are absent',
    }),
    source: z.enum(RECOVERY_SOURCES).optional().register(SCHEMA_DOCS, {
      description:
        'Where the state came from. `survivor` follows `p2p coordinators recover`. In the other fields, "backup" means this source',
    }),
    revoked_nodes: z
      .array(z.object({ node_id: z.string(), revoked_at: z.iso.datetime(), is_member: z.boolean() }))
      .optional()
      .register(SCHEMA_DOCS, {
        description:
          'Nodes that were revoked after the backup was made. Workers supply the proof of each revocation. `is_member` means that the node has since rejoined with a newer certificate',
      }),
    people: z
      .array(z.object({ name: z.string(), role: z.string() }))
      .optional()
      .register(SCHEMA_DOCS, { description: 'Users and service accounts in the backup, with their roles or rights' }),
    acme_credentials: z
      .array(z.object({ kid: z.string(), label: z.string() }))
      .optional()
      .register(SCHEMA_DOCS, {
        description: 'Credentials whose ACME accounts will be able to obtain certificates again',
      }),
  })
  .register(SCHEMA_DOCS, { id: 'Recovery' })
