import type { ApiDeployPlan, ApiDeployRequest } from '../../api/types.ts'
import type { Session } from '../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../client/session/deployment-path.ts'

/** Asks the coordinator what a deploy would change. */
export function requestPlan(session: Session, service: string, body: ApiDeployRequest): Promise<ApiDeployPlan> {
  const request = { params: { service }, body, timeoutMs: PREPARATION_MS_MAX }
  return session.call('POST /api/deployments/{service}/plan', request)
}
