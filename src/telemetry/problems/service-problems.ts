import type { NodeId } from '../../base/cluster/identity.ts'
import type { Finding } from '../contract/problem.ts'
import { RECENT_MINUTES, type RequestCounts } from '../metrics/recent-requests.ts'
import type { ServiceSums } from '../metrics/service-sums.ts'
import type { DeployedService } from '../timeline/deployment-events.ts'
import { spanText } from './wording.ts'

/** A service's state across all live nodes. Instances that are starting for the first time are a problem only if they exit or time out. */
export interface ServiceFacts extends Pick<ServiceSums, 'wanted' | 'running' | 'healthy' | 'starting' | 'failing'> {
  name: string
  /** RPC calls and failures in the last few minutes. */
  recent?: RequestCounts
}

/** Calls are reported as failing only if most of them fail, because a service also returns errors for its callers' mistakes. */
const CALL_FAILURES_MIN = 10
const CALL_FAILURES_SHARE = 0.5

/** Finds the problems that the nodes' reports on a service show. */
export function serviceProblems(facts: ServiceFacts): Finding[] {
  return [...instanceProblems(facts), ...callProblems(facts)]
}

function instanceProblems({ name, wanted, running, healthy, starting, failing }: ServiceFacts): Finding[] {
  const about = {
    id: `service/${name}`,
    service: name,
    severity: healthy === 0 ? 'error' : 'warning',
    impact: healthy === 0 && wanted > 0 ? 'service-down' : 'indirect',
  } as const
  const first = failing.find(({ reason }) => reason !== undefined) ?? failing[0]
  if (first) {
    const { nodeId, cause, reason } = first
    return [
      {
        ...about,
        cause: cause ?? (reason === undefined ? 'unknown' : 'exit'),
        title: `Service ${name} is failing on ${nodeId}${failing.length > 1 ? ` and ${failing.length - 1} more` : ''}`,
        brief: 'is failing',
        detail: reason ?? 'It reported a failure without a reason.',
        reason,
        node_id: nodeId,
        nodes: failing.map((one) => one.nodeId),
      },
    ]
  }
  if (running + starting >= wanted) return []
  const brief = `is running ${running} of ${wanted} instances`
  const detail = `${wanted - running} more should be running.`
  return [{ ...about, cause: 'unknown', title: `Service ${name} ${brief}`, brief, detail, isTransient: true }]
}

function callProblems({ name, wanted, recent }: ServiceFacts): Finding[] {
  const { requests = 0, failures = 0 } = recent ?? {}
  if (wanted === 0 || failures < CALL_FAILURES_MIN || failures < requests * CALL_FAILURES_SHARE) return []
  return [
    {
      id: `service/${name}/calls`,
      cause: 'calls-failing',
      severity: 'error',
      title: `Calls to ${name} are failing`,
      brief: 'is returning errors',
      detail: `${failures} of ${requests} calls (${Math.round((failures / requests) * 100)} %) failed in the last ${RECENT_MINUTES} minutes.`,
      service: name,
      causedBy: [`service/${name}`],
    },
  ]
}

/**
 * Adds the orchestrator's explanation to a finding about missing instances.
 * @param lostOn the dead nodes that ran the service
 */
export function withExplanation(missing: Finding, status: DeployedService | undefined, lostOn: NodeId[]): Finding {
  const { move, leaseProblem, data, problems: [reason] = [] } = status ?? {}
  if (move?.state === 'copying' && move.phase !== 'preparing') {
    return {
      ...missing,
      cause: 'moving',
      detail: `${missing.service} is being moved from ${move.from} to ${move.to}${move.reason ? `: ${move.reason}` : ''}`,
      remedy: `Wait for the move to finish, or cancel it: p2p move ${missing.service} ${move.from}`,
    }
  }
  if (leaseProblem !== undefined) return { ...missing, cause: 'lease', detail: `On ${leaseProblem}` }
  const cause = reason === undefined ? undefined : (status?.cause ?? 'start-failed')
  const explained = {
    ...missing,
    detail: data?.problem?.text ?? reason ?? missing.detail,
    remedy: data?.problem?.remedy,
  }
  if (lostOn.length === 0 || (cause !== undefined && cause !== 'placement' && cause !== 'data')) {
    return { ...explained, cause: cause ?? 'unknown' }
  }
  return {
    ...explained,
    cause: 'node-down',
    ...(reason === undefined && { detail: `${lostOn.join(', ')} stopped responding.` }),
    causedBy: lostOn.map((nodeId) => `node/${nodeId}`),
  }
}

/** Finds the problems that only the orchestrator knows about. */
export function deploymentProblems(status: DeployedService, nowMs: number): Finding[] {
  const { deployment, rollout, wanted, running, job, data, strays = [], unusedDataOn = [] } = status
  const { service, version, isStopped } = deployment
  const found: Omit<Finding, 'service'>[] = []
  const notStarted = {
    id: `deploy/${service}`,
    severity: 'error',
    impact: 'service-down',
    title: `Service ${service} has not started`,
    brief: 'has not started',
  } as const
  if (status.cause === 'recovery') {
    const detail = status.problems?.[0] ?? ''
    if (running === 0 && !isStopped && !job) found.push({ ...notStarted, cause: 'recovery', detail, isTransient: true })
  } else if (rollout?.state === 'failed' && wanted === 0 && !isStopped) {
    // A service whose first version failed is not retried until a user intervenes.
    found.push({
      ...notStarted,
      cause: 'deploy',
      detail: rollout.reason ?? `Version ${version} failed.`,
      reason: rollout.reason,
      remedy: `Deploy a fixed version, or retry this version: p2p start ${service}`,
      sinceMs: rollout.endedAtMs,
    })
  }
  const [unreachable] = status.unreachableUses ?? []
  if (unreachable !== undefined && wanted !== 0) {
    found.push({
      id: `service/${service}/uses`,
      cause: 'dependency',
      severity: 'warning',
      title: `Service ${service} cannot reach a service that it uses`,
      brief: 'cannot reach a service that it uses',
      detail: unreachable,
      causedBy: [`service/${service}`],
    })
  }
  if (job?.leftOut) {
    const { runs, sinceMs } = job.leftOut
    const brief = `has been running for ${spanText(nowMs - sinceMs)}`
    found.push({
      id: `job/${service}`,
      cause: 'job-stuck',
      severity: 'warning',
      title: `Job ${service} ${brief}; ${runs === 1 ? '1 run was' : `${runs} runs were`} skipped`,
      brief,
      detail: 'A scheduled run is skipped if the previous run is still in progress.',
      sinceMs,
    })
  }
  const lastRun = job?.runs?.find(({ state }) => state !== 'running')
  if (lastRun?.state === 'failed' && !isStopped) {
    found.push({
      id: `job/${service}/failed`,
      cause: 'job-failed',
      severity: 'warning',
      title: `Job ${service} failed in its last run`,
      brief: 'failed in its last run',
      detail: lastRun.exit ?? 'It reported a failure without a reason.',
      reason: lastRun.exit,
      nodes: [lastRun.nodeId],
      sinceMs: lastRun.atMs,
    })
  }
  if (data?.problem) {
    found.push({
      id: `data/${service}`,
      cause: 'data',
      severity: 'warning',
      title: data.problem.text,
      detail: 'A service with data is never started automatically on another node or without its data.',
      remedy: data.problem.remedy,
      node_id: data.problem.nodeId,
      causedBy: [`node/${data.problem.nodeId}`],
    })
  }
  // A lost machine has returned with its data, or a second instance ran during a partition.
  const otherNodes = [
    ...new Set([...strays.filter(({ hasData }) => hasData).map(({ nodeId }) => nodeId), ...unusedDataOn]),
  ]
  if (otherNodes[0] !== undefined) {
    found.push({
      id: `data/${service}/split`,
      cause: 'data-split',
      severity: 'warning',
      title: `${service} has a second set of data on ${otherNodes.join(', ')}`,
      detail:
        'The service does not use this data, which may hold writes that the data in use lacks. The two sets are never merged.',
      node_id: otherNodes[0],
    })
  }
  return found.map((finding) => ({ ...finding, service }))
}

/** Adds the step without which a restore or a move could not start a singleton on another node. */
export function withLeaseRemedy(deployed: DeployedService): DeployedService {
  const { leasedTo: nodeId, data } = deployed
  if (!data?.problem || data.problem.nodeId !== nodeId) return deployed
  const leaseAdvice = `if ${nodeId} is permanently gone, first release its singleton lease: p2p call orchestrator/confirm_node_lost node_id=${nodeId}`
  return {
    ...deployed,
    data: { ...data, problem: { ...data.problem, remedy: `${leaseAdvice}; to recover, ${data.problem.remedy}` } },
  }
}
