import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

export const DELETION_REQUEST = z.strictObject({
  delete_data: describe(z.boolean().optional(), 'Consent to delete its volumes and databases. Required if it has any'),
})

export const DELETION_PLAN = z
  .object({
    project: z.string(),
    data: describe(z.array(z.string()), 'The data directories that are deleted, which needs `delete_data`'),
    deleted: describe(z.array(z.object({ what: z.string(), names: z.array(z.string()) })), 'All that goes with it'),
    warnings: describe(z.array(z.string()), 'What is kept, and other consequences'),
    problems: describe(z.array(z.string()), 'Why it cannot be deleted now'),
  })
  .register(SCHEMA_DOCS, { id: 'DeletionPlan' })

export type DeletionPlan = z.infer<typeof DELETION_PLAN>

/** Things of one kind that belong to a project, such as its previews or its members. */
export interface Belongings {
  what: string
  names: string[]
  warnings?: string[]
  refusals?: string[]
  /** Is called once the services have stopped. */
  delete(): Promise<void>
}

export interface DeletionRequest {
  project: string
  by: string
  /** The names of all projects, including those that have yet to be deployed. */
  knownProjects: readonly string[]
  /** What other features hold for the project. */
  belongings: readonly Belongings[]
  /** Returns its members. Their access ends last, so an owner can repeat a deletion that was interrupted. */
  access: () => Belongings[]
}

/** Deletes projects for good, and remembers when; leader only. */
export interface ProjectDeletions {
  /** Whether the project is deployed, or has left anything that a deploy would take over. */
  hasRecord(project: string): boolean
  plan(request: DeletionRequest): Promise<DeletionPlan>
  /** @returns what was deleted @throws {DeployError} P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY */
  delete(request: DeletionRequest, consent: { deletesData: boolean }): Promise<DeletionPlan>
  /** Returns when a project, or a service or data directory of one, last went with a deletion. */
  deletedAtMs(name: string): number | undefined
  /** Returns why a secret is still needed although no service uses it, such as "a project variable uses it". */
  whySecretIsNeeded(name: string): string | undefined
}
