import { z } from 'zod'
import { USER_ROLES, SERVICE_ACCOUNT_RIGHTS } from '../../base/cluster/identity.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

/** The fields that limit a role to projects. */
export const MEMBERSHIP = {
  projects: describe(z.array(z.string()).optional(), 'Set for a member, whose role applies only to these projects'),
  views: describe(z.array(z.string()).optional(), 'Further projects that a member may only view, or `*` for all'),
  owns: describe(z.array(z.string()).optional(), "Those of an operator's projects that they own"),
  creates: describe(z.literal(true).optional(), 'Set for a member who may create projects'),
}

/** A passkey as shown to its owner. */
export const PASSKEY = z
  .object({
    id: z.string(),
    label: z.string(),
    host: z.string().register(SCHEMA_DOCS, { description: 'The dashboard hostname that the passkey is valid for' }),
    created_at_ms: z.number(),
    used_at_ms: z.number().optional(),
  })
  .register(SCHEMA_DOCS, { id: 'Passkey' })

export const USER_SESSION = z
  .object({
    id: z.string(),
    kind: z.enum(['browser', 'program']),
    from: z.string().register(SCHEMA_DOCS, { description: 'The IP address that the session was created from' }),
    created_at_ms: z.number(),
    ends_at_ms: z.number(),
    is_current: z
      .boolean()
      .register(SCHEMA_DOCS, { description: 'Whether the current request was made in this session' }),
  })
  .register(SCHEMA_DOCS, { id: 'UserSession' })

export const USER = z
  .object({
    name: z.string(),
    role: z.enum(USER_ROLES),
    created_at_ms: z.number().register(SCHEMA_DOCS, { description: 'Unix milliseconds' }),
    created_by: z.string(),
    has_password: z.boolean().register(SCHEMA_DOCS, { description: 'False until the invitation is accepted' }),
    has_code: z.boolean().register(SCHEMA_DOCS, { description: 'Whether a TOTP second factor is set up' }),
    passkeys: z.int().register(SCHEMA_DOCS, { description: 'Number of passkeys' }),
    sessions: z.int().register(SCHEMA_DOCS, { description: 'Number of active sessions' }),
    invitation_ends_ms: z
      .number()
      .optional()
      .register(SCHEMA_DOCS, { description: 'Expiry of the pending invitation, if there is one' }),
    program: z.enum(SERVICE_ACCOUNT_RIGHTS).optional().register(SCHEMA_DOCS, {
      description:
        'The rights of a service account, which signs in with a token. `metrics` allows only reading metrics. Absent for users',
    }),
    projects: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description:
        'The projects of a member, those that a `deploy` account may deploy in addition to `services`, or whose previews a `previews` account may deploy',
    }),
    views: MEMBERSHIP.views,
    owns: MEMBERSHIP.owns,
    creates: MEMBERSHIP.creates,
    services: z.array(z.string()).optional().register(SCHEMA_DOCS, {
      description: 'The only services that a `deploy` account may change. Absent if it may change all',
    }),
  })
  .register(SCHEMA_DOCS, { id: 'User' })
