import type { ApiDeploymentStatus } from '../../api/types.ts'
import type { Session } from '../../client/session/connect.ts'

/** Returns a Compose project's deployments. Those of releases before 3.2 have no owner, and are recognised by their network. */
export async function deployedServices(session: Session, project: string): Promise<ApiDeploymentStatus[]> {
  const [{ artifacts }, { deployments }] = await Promise.all([
    session.call('GET /api/artifacts'),
    session.call('GET /api/deployments'),
  ])
  const own = artifacts.filter(({ container }) => container?.network === project).map(({ digest }) => digest)
  return deployments.filter(({ deployment }) =>
    deployment.project === undefined ? own.includes(deployment.artifact) : deployment.project === project,
  )
}
