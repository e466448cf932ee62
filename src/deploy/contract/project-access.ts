import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { GRANTS_MAX } from '../../base/services/scope.ts'

const NAMES = z.array(z.string().min(1).max(63)).max(GRANTS_MAX)

export const ACCESS_CHANGE = z.strictObject({
  allow: describe(NAMES.optional(), 'Projects or services that it may reach. `*` stands for everything'),
  remove: describe(NAMES.optional(), 'Grants to withdraw. `*` stands for all of them'),
})
export type AccessChange = Internal<typeof ACCESS_CHANGE>

export const ACCESS_STATUS = z
  .object({
    project: z.string(),
    is_confined: describe(z.boolean(), 'Whether its code may reach only the project itself and its grants'),
    grants: describe(z.array(z.string()), 'Projects and services, or `*` for everything'),
    is_inherited: describe(
      z.boolean(),
      'Set if it reaches everything only because it did before release 3.20. Any change of its grants ends that',
    ),
    subscriptions: describe(z.array(z.string()), 'The topics to which its running services subscribe'),
    has_outside_subscribers: describe(
      z.boolean(),
      'Whether a service of another project would hear its events, if it published any',
    ),
    outside_calls: describe(
      z.array(z.object({ caller: z.string(), method: z.string(), is_granted: z.boolean() })),
      'Its calls to other deployed services in the last seven days',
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

/** The methods of production that one service of an environment has called. */
export interface ProductionCalls {
  service: string
  project: string
  production: string
  methods: string[]
}
