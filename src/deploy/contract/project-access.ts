import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { GRANTS_MAX, METHOD_GRANTS_MAX } from '../../base/services/scope.ts'

const NAMES = z.array(z.string().min(1).max(127)).max(GRANTS_MAX + METHOD_GRANTS_MAX)

export const ACCESS_CHANGE = z.strictObject({
  allow: describe(
    NAMES.optional(),
    'Projects, services or `SERVICE/METHOD`. `*` stands for everything. This also confirms a grant from an upgrade',
  ),
  remove: describe(NAMES.optional(), 'Grants to withdraw. `*` stands for all of them'),
})
export type AccessChange = Internal<typeof ACCESS_CHANGE>

export const ACCESS_STATUS = z
  .object({
    project: z.string(),
    is_confined: describe(z.boolean(), 'Whether its code may reach only the project itself and its grants'),
    grants: describe(z.array(z.string()), 'Projects, services and methods, or `*` for everything'),
    unconfirmed: describe(
      z.array(z.string()).optional(),
      'The grants that an upgrade has added, and that no admin has kept or removed yet. Absent if there are none',
    ),
    is_inherited: describe(z.boolean(), 'Set if `*` is among the unconfirmed grants. Any other grant then replaces it'),
    environment: describe(z.string().optional(), 'Such as `staging`. Absent for production and for a preview'),
    subscriptions: describe(z.array(z.string()), 'The topics to which its running services subscribe'),
    has_outside_subscribers: describe(
      z.boolean(),
      'Whether a service of another project would hear its events, if it published any',
    ),
    outside_calls: describe(
      z.array(z.object({ caller: z.string(), method: z.string(), is_granted: z.boolean() })),
      'Its calls to other deployed services in the last seven days. `is_granted` says whether a grant covers the call',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'ProjectAccess' })
export type AccessStatus = Internal<typeof ACCESS_STATUS>

/** What the code of each project may reach. */
export interface ProjectAccess {
  status(project: string): AccessStatus
  /** @throws {DeployError} P2P_DEPLOY_INVALID if a name is unknown */
  change(project: string, change: AccessChange, by: string): Promise<AccessStatus>
}

/** The grants that an upgrade has given one project, and that no admin has kept or removed yet. */
export interface UnconfirmedGrants {
  project: string
  names: readonly string[]
}
