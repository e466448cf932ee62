/* The CLI prints the texts of this folder, and the leader writes them to a push's log. They take the API's form. */
import type { z } from 'zod'
import type { DEPLOY_PLAN, ROLLOUT } from '../deployment-schemas.ts'
import type { OPERATION } from '../operation-schemas.ts'
import type { PROJECT_PLAN } from '../project-schemas.ts'

export type ShownPlan = z.infer<typeof DEPLOY_PLAN>
export type ShownProjectPlan = z.infer<typeof PROJECT_PLAN>
export type ShownRollout = z.infer<typeof ROLLOUT>
export type ShownStep = z.infer<typeof OPERATION>['steps'][number]
