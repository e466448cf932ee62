import type { ApiNodeStatus, ApiProject } from '../../api/types.ts'
import { allServices, combinedStatus, SERVICE_STATUSES } from './all-services.ts'
import type { Session } from './connect.ts'

/** A project, or a service that belongs to none. */
export interface Application {
  name: string
  kind: 'project' | 'service'
  status: string
  /** Instances, without those of jobs and stopped services. */
  healthy: number
  wanted: number
  services: string[]
  hosts: string[]
}

/** The part of a status that only the leader has. */
const LEADER_FIELDS = [
  'attention',
  'problems',
  'notices',
  'outdated_services',
  'cluster_status',
  'data_without_backup',
  'data_beside_backup',
  'data_reminders',
  'nodes_without_sandbox',
  'nodes_needing_reboot',
  'nodes_needing_docker_update',
  'stale_installations',
  'waiting_nodes',
] as const
type ClusterProblems = Pick<ApiNodeStatus, (typeof LEADER_FIELDS)[number]>

/**
 * Asks the leader for every application, worst first. A worker's own view is not used, because it lacks services that run nowhere.
 * @param node the status of the session's node
 * @throws {P2PError} if no leader responds
 */
export async function readApplications(
  session: Session,
  node: ApiNodeStatus,
  signal: AbortSignal,
): Promise<ClusterProblems & { applications: Application[] }> {
  const { url } = session
  // This request comes first, because it moves the session to the leader.
  const { projects } = await session.call('GET /api/projects', { signal })
  const [leader, states, routed] = await Promise.all([
    session.url === url ? node : session.call('GET /api/status', { signal }),
    allServices(session, { signal }),
    session.call('GET /api/hosts', { signal }),
  ])
  const summaries = states.filter(({ origin }) => origin !== 'builtin')
  const describe = (name: string, services: string[], project?: ApiProject): Application => {
    const own = summaries.filter((state) => services.includes(state.name))
    const running = own.filter(({ status }) => status !== 'job' && status !== 'stopped')
    const hosts = routed.hosts.flatMap(({ host, service = '' }) => (services.includes(service) ? host : []))
    const related = [...(leader.attention ?? []), ...(leader.notices ?? [])].filter(
      ({ severity, service = '', host = '' }) =>
        severity !== 'info' && (services.includes(service) || hosts.includes(host)),
    )
    return {
      name,
      kind: project ? 'project' : 'service',
      status: withProblems(
        combinedStatus(
          own.map(({ status }) => status),
          project,
        ),
        related,
      ),
      healthy: running.reduce((sum, { healthy }) => sum + healthy, 0),
      wanted: running.reduce((sum, { wanted }) => sum + wanted, 0),
      services,
      hosts,
    }
  }
  const members = new Set(projects.flatMap(({ services }) => services))
  const applications = [
    ...projects.map((project) => describe(project.name, project.services, project)),
    ...summaries.flatMap(({ name }) => (members.has(name) ? [] : describe(name, [name]))),
  ].toSorted((one, other) => rankOf(one.status) - rankOf(other.status) || one.name.localeCompare(other.name))
  const ofLeader = Object.fromEntries(LEADER_FIELDS.map((field) => [field, leader[field]])) as ClusterProblems
  return { ...ofLeader, applications }
}

/** Healthy instances do not make an application well while its site is down or its job fails. */
function withProblems(status: string, problems: NonNullable<ApiNodeStatus['attention']>): string {
  if (status === 'stopped' || rankOf(status) < rankOf('degraded') || problems.length === 0) return status
  const isDown = problems.some(({ impact }) => impact === 'site-down' || impact === 'service-down')
  return isDown ? 'failing' : 'degraded'
}

function rankOf(status: string): number {
  return SERVICE_STATUSES.indexOf(status)
}
