import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe } from '../../base/json/schema-docs.ts'
import { COMPARISON } from './comparison.ts'
import { OPERATION } from './operation-schemas.ts'
import type { DeployRights } from './rights.ts'
import { CHANGE_INTENT } from './deployment-schemas.ts'

export const PROJECT_VARIABLES_MAX = 256

const VARIABLE = z.object({
  name: z.string(),
  source: describe(
    z.enum(['project', 'previews', 'file', 'service', 'default', 'node']),
    "`previews`: shared by a project's previews. `service`: set by hand for one service. `default`: from `exec.env` or a detected framework",
  ),
  value: describe(z.string().optional(), 'With its placeholders. Absent for viewers and tokens, and for a secret'),
  is_secret: z.boolean(),
  secret: describe(z.string().optional(), 'The secret that holds exactly this value'),
  services: describe(z.array(z.string()), 'The services that have this value. A static site has it only in its build'),
  overridden_in: describe(z.array(z.string()).optional(), 'The services that get this name from another source'),
  pending_in: describe(z.array(z.string()).optional(), 'The services that get this value when they next restart'),
  is_outdated: describe(z.literal(true).optional(), 'Set if the project no longer has this value'),
  changed_at_ms: z.number().optional(),
  by: z.string().optional(),
})

export const PROJECT_VARIABLES = z.object({
  variables: describe(z.array(VARIABLE), 'What the services get, except databases. A name has a row for each value'),
  for_previews: describe(z.array(VARIABLE), 'What the previews of this project get instead of its own variables'),
})

export const VARIABLES_CHANGE = z.strictObject({
  variables: z
    .array(
      z.strictObject({
        name: z.string().max(1_024),
        value: describe(z.string().nullable(), 'Null removes the variable'),
        is_secret: describe(z.boolean().optional(), 'Store it as the secret PROJECT/NAME. A secret stays one'),
        if_changed_at_ms: describe(
          z.number().optional(),
          "Refuse the change unless this is the variable's `changed_at_ms`, or 0 for a new one",
        ),
      }),
    )
    .min(1)
    .max(PROJECT_VARIABLES_MAX),
  for_previews: describe(z.boolean().optional(), 'Change the variables that its previews share'),
  create: describe(z.boolean().optional(), 'Accept a project that has not been deployed yet'),
  ...CHANGE_INTENT.shape,
  dry_run: describe(z.boolean().optional(), 'Only check the change, and return its comparison and warnings'),
})

export const VARIABLES_RESULT = z.object({
  changed: describe(z.array(z.string()), 'The names whose values differ'),
  comparison: COMPARISON.optional(),
  warnings: z.array(z.string()),
  operation: describe(OPERATION.optional(), 'Rolls out the change. Absent if no service has to restart'),
})

/** A project variable, with either its value or the name of its secret. */
export interface StoredVariable {
  name: string
  value?: string
  secret?: string
  by: string
  changedAtMs: number
}

export type ListedVariable = Internal<typeof VARIABLE>
export type VariablesResult = Internal<typeof VARIABLES_RESULT>

export interface VariablesChange extends Internal<typeof VARIABLES_CHANGE> {
  project: string
  rights: DeployRights
  /** @throws if the caller may not set one of these secrets */
  authorise(secrets: readonly string[]): void
}

/** Variables that belong to a project rather than to its file. See docs/adr/0065-project-variables.md. */
export interface ProjectVariables {
  list(project: string): Internal<typeof PROJECT_VARIABLES>
  /** Makes all the changes or none. @throws {DeployError} P2P_DEPLOY_INVALID, P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY */
  change(change: VariablesChange, by: string): Promise<VariablesResult>
}
