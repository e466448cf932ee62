import type { ApiClusterNode, ApiDeploymentStatus, ApiProject } from '../../api/types.ts'
import { codeOf } from '../../base/errors.ts'
import type { Session } from './connect.ts'
import { pageFailure } from '../../base/services/pages.ts'

/** Cluster-wide summary of a service. */
export interface ServiceSummary {
  service: string
  status: string
  /** Number of healthy instances. `wanted` is the desired number. */
  healthy: number
  wanted: number
  /** Has more than one entry during a rollout. */
  versions: string[]
  nodes: string[]
  /** Undefined for a service loaded from a node's services directory, because only that node counts the service's restarts. */
  restarts?: number
  description: string
  /** Reasons why fewer instances are running than desired. */
  problems: string[]
  /** Absent unless replaced instances are still finishing their work. */
  finishing?: ApiDeploymentStatus['finishing']
}

/** Lists the services that are running or deployed in the cluster, sorted by name. */
export async function allServices(session: Session): Promise<ServiceSummary[]> {
  const [{ nodes }, deployments] = await Promise.all([session.call('GET /cluster/nodes'), allDeployments(session)])
  return summarizeServices(nodes, deployments)
}

/** Combines what the nodes report with the deployments, sorted by name. */
export function summarizeServices(
  nodes: readonly ApiClusterNode[],
  deployments: readonly ApiDeploymentStatus[],
): ServiceSummary[] {
  const liveNodes = nodes.filter((node) => node.status === 'alive' || node.status === 'suspected')
  const deployed = new Map(deployments.map((status) => [status.deployment.service, status]))
  // A service that ran only on dead nodes is listed as unknown.
  const members = nodes.filter((node) => node.status !== 'left')
  const names = new Set([...members.flatMap((node) => Object.keys(node.services)), ...deployed.keys()])
  return [...names].toSorted().map((name) => summary(name, liveNodes, deployed.get(name)))
}

/** The statuses of deployed services and projects, worst first. */
export const SERVICE_STATUSES = [
  'failing',
  'failed',
  'degraded',
  'updating',
  'partly stopped',
  'healthy',
  'job',
  'stopped',
]

/** Returns a project's status from those of its services. A status that is not listed above, such as `unknown`, counts as the worst. */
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

function summary(
  service: string,
  liveNodes: readonly ApiClusterNode[],
  deployed: ApiDeploymentStatus | undefined,
): ServiceSummary {
  const owners = liveNodes.filter((node) => Object.hasOwn(node.services, service))
  const records = owners.flatMap((node) => node.services[service] ?? [])
  const description = records[0]?.description ?? ''
  if (!deployed) {
    const healthy = records.filter((record) => record.status === 'healthy').length
    return {
      service,
      status: healthy > 0 && healthy < records.length ? 'degraded' : (records[0]?.status ?? 'unknown'),
      healthy,
      wanted: records.length,
      versions: distinct(records.map((record) => record.version)),
      nodes: owners.map((node) => node.node_id),
      description,
      problems: [],
    }
  }
  const { healthy, wanted, instances, problems, deployment } = deployed
  return {
    service,
    status: statusOf(deployed),
    healthy,
    wanted,
    versions: instances.length > 0 ? distinct(instances.map(({ version }) => version)) : [deployment.version],
    nodes: distinct(instances.map((instance) => instance.node_id)),
    restarts: instances.reduce((sum, instance) => sum + instance.restarts, 0),
    description,
    problems: problems.concat(pageFailure(deployed.pages) ?? []),
    ...(deployed.finishing && { finishing: deployed.finishing }),
  }
}

function statusOf({ deployment, rollout, healthy, running, wanted, job, hold, pages }: ApiDeploymentStatus): string {
  if (deployment.is_stopped || hold) return 'stopped'
  if (rollout?.state === 'running') return 'updating'
  if (job) return 'job'
  if (rollout?.state === 'failed' && running === 0) return 'failed'
  if (pageFailure(pages)) return 'failing'
  if (healthy >= wanted) return 'healthy'
  return healthy > 0 ? 'degraded' : 'failing'
}

function distinct(values: readonly string[]): string[] {
  return [...new Set(values)].toSorted()
}
