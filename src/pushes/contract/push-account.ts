import type { Internal } from '../../base/json/field-names.ts'
import type { HostSteps } from '../../deploy/contract/host-steps.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import type { PROJECT_REQUEST } from '../../deploy/contract/project-schemas.ts'
import type { ProjectPlan, ProjectRequest } from '../../deploy/contract/project.ts'

/** No user can have a name with a colon. */
export const PUSH_ACCOUNT_PREFIX = 'push:'

export interface PlannedPush {
  request: ProjectRequest
  plan: ProjectPlan
  steps: HostSteps
}

/** The temporary service account of one push. The leader plans and deploys with its rights. */
export interface PushAccount {
  /** For the sandbox, which can only read and upload with it. */
  token: string
  /** Adds the account's rights, and for a preview its limits. */
  requestOf: (body: Internal<typeof PROJECT_REQUEST>) => ProjectRequest
  plan: (request: ProjectRequest) => Promise<PlannedPush>
  /** @returns undefined if nothing has to change */
  deploy: (planned: PlannedPush) => Promise<OperationStatus | undefined>
  /** Returns a token that can only rehearse the project's deploy, for a sandbox that runs the commit's test. */
  openRehearser: () => Disposable & { token: string }
  close: () => void
}

/** Returns the author of the revisions and operations of a project's pushes. */
export function pushActorOf(project: string): string {
  return `person:${PUSH_ACCOUNT_PREFIX}${project}`
}
