import type { ApiDeploymentStatus, ApiProject, ClusterServiceState } from '../../api/types.ts'
import { codeOf } from '../../base/errors.ts'
import { serviceStatesWithoutLeader } from '../../telemetry/contract/service-states.ts'
import type { Session } from './connect.ts'

/** Asks the leader for the state of every service, or of one, sorted by name. Without a leader, the session's node says what it knows. */
export async function allServices(
  session: Session,
  { name, signal }: { name?: string; signal?: AbortSignal } = {},
): Promise<ClusterServiceState[]> {
  try {
    return (
      await session.call('GET /api/services', { query: name === undefined ? {} : { name }, ...(signal && { signal }) })
    ).services
  } catch (error) {
    // A leader of 3.20 lacks the route.
    if (codeOf(error) !== 'P2P_HTTP_COORDINATOR_ONLY' && codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
  }

  const [{ nodes }, deployments] = await Promise.all([session.call('GET /cluster/nodes'), allDeployments(session)])
  return serviceStatesWithoutLeader(nodes, deployments).filter((state) => name === undefined || state.name === name)
}

/** The statuses of services and projects, worst first. */
export const SERVICE_STATUSES = [
  'lost',
  'failing',
  'failed',
  'degraded',
  'starting',
  'updating',
  'partly stopped',
  'healthy',
  'job',
  'stopped',
]

/** Returns a project's status from those of its services. */
export function combinedStatus(statuses: readonly string[], project?: ApiProject): string {
  // A service that is still being built has no status of its own.
  const all = isDeploying(project) ? [...statuses, 'updating'] : statuses
  const [worst = 'failed'] = all.toSorted((a, b) => SERVICE_STATUSES.indexOf(a) - SERVICE_STATUSES.indexOf(b))
  return worst === 'healthy' && statuses.includes('stopped') ? 'partly stopped' : worst
}

function isDeploying(project: ApiProject | undefined): boolean {
  return project?.operation?.kind === 'deploy' && project.operation.state === 'running'
}

/** Lists at least the deployments that a project has or could adopt. On a large cluster, the whole list is costly. */
export function deploymentsFor(session: Session, project: string): Promise<{ deployments: ApiDeploymentStatus[] }> {
  return session.call('GET /api/deployments', { query: { for_project: project } })
}

/** Returns all deployments, or none if the node is not a coordinator. */
export async function allDeployments(session: Session): Promise<ApiDeploymentStatus[]> {
  try {
    return (await session.call('GET /api/deployments')).deployments
  } catch (error) {
    if (codeOf(error) === 'P2P_HTTP_COORDINATOR_ONLY') return []
    throw error
  }
}

/** Returns a service's deployment, or undefined if it is not deployed or the node is not a coordinator. */
export async function findDeployment(session: Session, service: string): Promise<ApiDeploymentStatus | undefined> {
  try {
    return await session.call('GET /api/deployments/{service}', { params: { service } })
  } catch (error) {
    if (codeOf(error) === 'P2P_DEPLOY_UNKNOWN_SERVICE' || codeOf(error) === 'P2P_HTTP_COORDINATOR_ONLY')
      return undefined
    throw error
  }
}
