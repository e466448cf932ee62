import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { DEPLOY_PLAN } from './deployment-schemas.ts'
import type { DeployRights } from './rights.ts'

export interface RollbackRequest {
  /** By default, a rollout in progress is cancelled, or else the last change is undone. */
  generation?: number | undefined
  /** Allows a generation that would leave a container's volume unused, and skips the page check. */
  force?: boolean | undefined
  /** Also brings back that generation's count and placement, and whether it was stopped. */
  isExact?: boolean
  /** From a preview. The rollback is refused if it would no longer do what that preview said. */
  fingerprint?: string | undefined
  /** Defaults to `operator`. */
  rights?: DeployRights
}

export const ROLLBACK_PREVIEW = z
  .object({
    service: z.string(),
    current: z.object({ generation: z.int(), version: z.string() }),
    target: describe(
      z.object({ generation: z.int(), version: z.string() }).optional(),
      'The generation to return to. Absent if there is none',
    ),
    summary: describe(z.string(), 'What the rollback does, in one sentence'),
    changes: DEPLOY_PLAN.shape.changes,
    comparison: DEPLOY_PLAN.shape.comparison,
    restored: describe(
      z.array(z.string()),
      'A sentence for each replaced secret value, withdrawn secret and withdrawn access that would come back',
    ),
    notes: describe(z.array(z.string()), 'Other effects, and changes that the rollback does not undo'),
    refusals: DEPLOY_PLAN.shape.refusals,
    fingerprint: describe(
      z.string(),
      'Send this with the rollback to have it refused if it would now do something else',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'RollbackPreview' })

export type RollbackPreview = z.infer<typeof ROLLBACK_PREVIEW>
