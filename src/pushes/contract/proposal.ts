import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { APPROVERS, SOURCE } from '../../deploy/contract/deployment-schemas.ts'
import { PAGE_REPORT } from '../../deploy/contract/page-schemas.ts'
import { PROJECT_PLAN, type PROJECT_REQUEST } from '../../deploy/contract/project-schemas.ts'
import type { ProjectPlan, ProjectRequest, UpdateChoice } from '../../deploy/contract/project.ts'
import { PREVIEW } from './preview-schemas.ts'

/* A proposal is an agent's deploy or rollback of production, which waits for a user's approval. See docs/adr/0072-agents.md. */

export const PROPOSAL = z
  .object({
    id: z.string(),
    project: z.string(),
    by: describe(z.string(), "The agent's service account"),
    at_ms: z.number(),
    expires_at_ms: z.number(),
    after_revision: describe(z.int(), "The project's latest revision when it was planned, or 0"),
    is_stale: describe(z.boolean(), 'Set if the project has a newer revision, so it can no longer be approved'),
    rollback_to: z.int().optional(),
    reason: describe(z.string().optional(), "The agent's own words"),
    source: SOURCE.optional(),
    plan: PROJECT_PLAN,
    approval: z.object({
      approver: describe(z.enum(APPROVERS), 'Who may approve it'),
      reasons: describe(z.array(z.string()), 'What it removes, or gets beyond the rights of a deploy token'),
    }),
    preview: describe(
      PREVIEW.pick({ name: true, state: true, problem: true, hosts: true, deployed_at_ms: true })
        .extend({
          pages: PAGE_REPORT.shape.results,
          has_same_code: describe(z.boolean().optional(), 'Absent if the code was not compared'),
        })
        .optional(),
      "The agent's latest preview that has the files and images of the proposal",
    ),
  })
  .register(SCHEMA_DOCS, { id: 'Proposal' })

export const PROPOSALS = z.object({ proposals: describe(z.array(PROPOSAL), 'Newest first') })

export type ProposalStatus = Internal<typeof PROPOSAL>

/** What an agent asks for: a project's request as it was sent, the revision to return to, or newer builds. */
export type ProposedChange =
  { deploy: Internal<typeof PROJECT_REQUEST> } | { rollbackTo: number } | Pick<UpdateChoice, 'updates' | 'isIntended'>

/** Plans a request with the rights of the agent. */
export type ProposalPlanner<Result extends { plan: ProjectPlan }> = (request: ProjectRequest) => Promise<Result>

/** Stores proposals, and decides whether one may be deployed; leader only. */
export interface Proposals {
  list(): ProposalStatus[]
  /** Returns the plan that a proposal would have. What a user may approve is a warning in it, instead of a refusal. */
  plan(request: ProjectRequest, planned: ProposalPlanner<{ plan: ProjectPlan }>): Promise<ProjectPlan>
  /**
   * Replaces the agent's earlier proposal for the project.
   * @returns undefined if nothing would change
   * @throws {DeployError} P2P_DEPLOY_REFUSED
   */
  propose(
    change: ProposedChange,
    request: ProjectRequest,
    by: string,
    planned: ProposalPlanner<{ plan: ProjectPlan }>,
  ): Promise<ProposalStatus | undefined>
  /** @throws {DeployError} P2P_DEPLOY_UNKNOWN_PROPOSAL */
  get(project: string, id: string): ProposalStatus & { change: ProposedChange }
  /**
   * Plans a proposal again, and returns the result if it is what the user has seen. The caller deploys it, and then removes the proposal.
   * @throws {DeployError} P2P_DEPLOY_STALE_PROPOSAL, P2P_DEPLOY_REFUSED, P2P_DEPLOY_BUSY
   */
  confirm<Result extends { plan: ProjectPlan }>(
    proposal: ProposalStatus,
    request: () => ProjectRequest,
    planned: ProposalPlanner<Result>,
  ): Promise<Result>
  remove(id: string): Promise<void>
}
