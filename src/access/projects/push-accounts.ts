import { principalLabel } from '../../base/cluster/identity.ts'
import { codeOf } from '../../base/errors.ts'
import type { AuditTrail } from '../../base/logging/audit.ts'
import type { OperationStatus } from '../../deploy/contract/operation.ts'
import { type Projects, requireAccepted } from '../../deploy/contract/project.ts'
import { type PlannedPush, PUSH_ACCOUNT_PREFIX, type PushAccount } from '../../pushes/contract/push-account.ts'
import { REHEARSAL_ACCOUNT_PREFIX } from '../../pushes/contract/rehearsals.ts'
import type { UserServices } from '../coordinator/user-services.ts'
import { Rights } from '../rights/rights.ts'
import { type ProjectRequestNeeds, projectRequests } from './project-requests.ts'

interface PushAccountNeeds extends ProjectRequestNeeds {
  people: Pick<UserServices, 'admin'>
  projects: Projects
  audit: Pick<AuditTrail, 'begin'>
}

/**
 * Gives a push the rights of its project's deploy token, or of a token for previews.
 * @param original is set if `project` is a preview
 */
export function openPushAccount(needs: PushAccountNeeds, project: string, original?: string): PushAccount {
  const name = PUSH_ACCOUNT_PREFIX + project
  const kind = original === undefined ? 'deploy' : 'previews'
  const { token, revoke } = needs.people.admin.addTemporary(name, kind, original ?? project)

  const rights = new Rights(needs, { kind: 'person', name, role: 'viewer', rights: kind })
  const requests = projectRequests(needs)

  return {
    token,
    requestOf: (body) => requests.requestOf(project, body, rights),
    plan: (request) => requests.planned(request, rights),
    deploy: (planned) => deployAudited(needs, planned, principalLabel(rights.caller)),
    openRehearser() {
      const rehearser = needs.people.admin.addTemporary(REHEARSAL_ACCOUNT_PREFIX + project, 'previews', project)
      return { token: rehearser.token, [Symbol.dispose]: rehearser.revoke }
    },
    close: revoke,
  }
}

/** The audit log lists the deploy under the route of other deploys, so that one filter finds them all. */
async function deployAudited(
  { audit, projects }: PushAccountNeeds,
  { request, plan, steps }: PlannedPush,
  by: string,
): Promise<OperationStatus | undefined> {
  requireAccepted(plan)

  const end = await audit.begin({ act: 'PUT /api/projects/{project}', who: by, target: request.project })
  try {
    const { operation } = await projects.deploy(request, steps, by)
    void end('succeeded', plan.unlisted.length > 0 ? `prunes ${plan.unlisted.join(', ')}` : undefined)
    return operation
  } catch (error) {
    void end('failed', codeOf(error))
    throw error
  }
}
