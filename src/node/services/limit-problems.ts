import type { Excess } from '../../deploy/contract/project-limits.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import { NODE_LIMITS } from '../../base/cluster/limits.ts'
import { amountText, countedText, type LimitUse, sharesOf } from '../../base/cluster/limit-use.ts'
import { isOnline, type Member } from '../../base/cluster/member.ts'

const LARGEST_NAMED = 3

/** The problem names one of the project's services, so that the project's members see it. */
export function limitProblem({ project, resource, service, ...texts }: Excess): Finding {
  return { id: `limit/${project}/${resource}`, cause: 'project-limit', severity: 'warning', service, ...texts }
}

/** The problem names no service, because members may not see the other projects that it lists. */
export function nearlyFullProblem({ limit, nodeId, used, holdings }: LimitUse): Finding {
  const largest = [...sharesOf(holdings?.() ?? [])]
    .sort(([, a], [, b]) => b - a)
    .slice(0, LARGEST_NAMED)
    .map(([project, amount]) => `${project} (${amountText(limit, amount)})`)
  const users = largest.length > 0 ? ` The largest users are ${largest.join(', ')}.` : ''
  const percent = Math.floor((100 * used) / limit.max)

  return {
    id: `cluster-limit/${limit.noun.toLowerCase().replaceAll(' ', '-')}${nodeId === undefined ? '' : `/${nodeId}`}`,
    cause: 'cluster-limit',
    severity: 'warning',
    title: `${nodeId ?? 'The cluster'} ${percent < 100 ? 'is near' : 'has reached'} its limit of ${countedText(limit, limit.max)}`,
    detail: `It has ${amountText(limit, used)} (${percent}%).${users}`,
    remedy: limit.remedy,
  }
}

/** Reports the nodes whose gossip records leave out more than stopped services, which are the first to go. */
export function unlistedServiceProblems(members: readonly Member[]): Finding[] {
  return members
    .filter(isOnline)
    .filter(({ record }) => record.hasMoreServices && record.services.every(({ health }) => health !== 'stopping'))
    .map(({ record: { nodeId, services } }) => ({
      id: `cluster-limit/announced-services/${nodeId}`,
      cause: 'cluster-limit',
      severity: 'warning',
      title: `${nodeId} runs more services than it can announce`,
      detail: `Its gossip record has room for ${services.length}. Gateways cannot reach the others on this node.`,
      remedy: NODE_LIMITS.running.remedy,
      isTransient: true,
    }))
}
