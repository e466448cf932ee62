import { toSnakeCase } from '../../base/json/field-names.ts'
import { isoTime } from '../../base/time.ts'
import { healthOf } from './health.ts'
import { DATA_REMINDERS, isAdvisory } from '../../telemetry/contract/advisories.ts'
import type { Problem, ProblemList } from '../../telemetry/contract/problem.ts'
import type { RouteNeeds, NodeFacts } from '../http-needs.ts'
import { memberCounts } from './node-view.ts'
import { sourcesFor } from '../../access/rights/visible-sources.ts'
import type { Rights } from '../../access/rights/rights.ts'
import type { ApiNodeStatus } from '../types.ts'

/** Builds the response of `GET /api/status` from what the caller may view. Undefined fields are not sent. */
export function nodeStatus(needs: RouteNeeds, rights: Rights): ApiNodeStatus {
  const { clock, membership, services, trustAdmin } = needs
  const { record } = membership.self()
  const { hasService } = rights.visible()
  const health = healthOf({
    clock,
    services: { list: () => services.list().filter(({ name }) => hasService(name)) },
    nodeId: () => record.nodeId,
  })

  // Problems quote the output of services.
  const seesProblems = rights.seesAll || rights.viewsAsMember
  const problems = seesProblems ? sourcesFor(needs, rights).problems?.list() : undefined
  const allProblems = problems?.all ?? []
  const isDegraded = allProblems.some((problem) => needsAttention(problem) && problem.node_id === record.nodeId)

  const facts: NodeFacts = rights.seesAll ? needs.nodeFacts() : {}
  const waitingNodes = rights.seesAll ? trustAdmin?.pending() : undefined

  return {
    node_id: record.nodeId,
    role: record.role,
    cluster: record.cluster,
    version: record.softwareVersion,
    status: isDegraded ? 'degraded' : health.status,
    started_at: isoTime(record.startedAtMs),
    uptime_s: Math.max(0, Math.round((clock.wallMs() - record.startedAtMs) / 1000)),
    addresses: record.addresses,
    services: health.services,
    members: memberCounts(membership),
    certificate: {
      serial: record.certificateSerial,
      not_after: optionalTime(facts.certificateNotAfterMs),
      refused: facts.refusal,
    },
    ...clusterHealthFields(problems),
    waiting_nodes: waitingNodes?.map((node) => node.node_id),
    memory_rss_bytes: facts.memoryRssBytes,
    storage_bytes: facts.storageBytes,
    shared_cache: facts.sharedCache && toSnakeCase(facts.sharedCache),
    backup: facts.backup,
    ...reminderFields(allProblems),
    recovery_since: optionalTime(facts.recoverySinceMs),
    timestamp: health.timestamp,
  }
}

/** Says whether the cluster is degraded, and why. Without a list of problems, its health is unknown. */
function clusterHealthFields(problems: ProblemList | undefined): Partial<ApiNodeStatus> {
  if (!problems) return {}

  const attention = problems.all.filter(needsAttention)
  return {
    attention,
    problems: problems.groups.filter((group) => !group.is_of_preview),
    cluster_status: attention.length > 0 ? 'degraded' : 'healthy',
  }
}

/** Lists what users should know even while the cluster is healthy, such as data that has no backup. */
function reminderFields(problems: readonly Problem[]): Partial<ApiNodeStatus> {
  const withCause = (cause: Problem['cause']): Problem[] => problems.filter((problem) => problem.cause === cause)
  const unconfined = withCause('no-sandbox').filter(({ severity }) => severity === 'info')

  return {
    data_without_backup: unlessEmpty(serviceNames(withCause('no-service-backup'))),
    data_beside_backup: unlessEmpty(serviceNames(withCause('backup-beside-data'))),
    data_reminders: unlessEmpty(problems.filter(({ cause }) => DATA_REMINDERS.includes(cause))),
    nodes_without_sandbox: unlessEmpty(nodeIds(unconfined)),
    nodes_needing_reboot: unlessEmpty(nodeIds(withCause('needs-reboot'))),
    nodes_needing_docker_update: unlessEmpty(nodeIds(withCause('docker-update'))),
    outdated_services: unlessEmpty(serviceNames(withCause('newer-build'))),
    notices: unlessEmpty(problems.filter(isNotice)),
    stale_installations: unlessEmpty(withCause('stale-installation')),
  }
}

/** Whether a problem makes the cluster degraded. */
function needsAttention(problem: Problem): boolean {
  return problem.severity !== 'info' && !problem.is_of_preview
}

/** Whether the status lists a problem without calling the cluster degraded. */
function isNotice({ severity, cause, is_of_preview: isOfPreview = false }: Problem): boolean {
  if (severity !== 'info') return isOfPreview
  return cause === 'repository' || isAdvisory({ cause })
}

function serviceNames(problems: readonly Problem[]): string[] {
  const names = new Set(problems.map((problem) => problem.service ?? ''))
  return [...names].sort()
}

function nodeIds(problems: readonly Problem[]): string[] {
  return problems.map((problem) => problem.node_id ?? '').sort()
}

function unlessEmpty<Item>(items: Item[]): Item[] | undefined {
  return items.length > 0 ? items : undefined
}

function optionalTime(timeMs: number | undefined): string | undefined {
  return timeMs === undefined ? undefined : isoTime(timeMs)
}
