import type { NodeId } from '../../base/cluster/identity.ts'
import type { StrayInstance } from '../../base/services/stray-instance.ts'
import { DAY_MS } from '../../base/time.ts'
import type { AssignmentReport } from '../model.ts'
import { isPinnedToData } from './data-problem.ts'
import { isRunning } from './instance-health.ts'
import { deploymentOf, type PlannedNode, type ServicePlan } from './service-plan.ts'

const STRAYS_MAX = 16
/** A stray instance is no longer mentioned after this time, because its node may never return. */
const REMEMBERED_MS = 7 * DAY_MS

export interface StrayFacts {
  /** Whether the node stopped responding without announcing that it was leaving. */
  isDead(nodeId: NodeId): boolean
  /** Whether the node is online and has reported. */
  hasReported(nodeId: NodeId): boolean
  report(nodeId: NodeId, service: string): AssignmentReport | undefined
}

/** Records that a service was taken from a node that could not be told to stop it. A singleton's lease rules a second instance out. */
export function withStrayOn(plan: ServicePlan, nodeId: NodeId, wallMs: number): ServicePlan {
  if (deploymentOf(plan).isSingleton) return plan
  const others = plan.strays?.filter((stray) => stray.nodeId !== nodeId) ?? []
  return { ...plan, strays: [{ nodeId, sinceMs: wallMs }, ...others].slice(0, STRAYS_MAX) }
}

/**
 * Records the instances that the planner has taken from unresponsive nodes, which cannot be told to stop them. Once such a node reports again, the
 * record says whether the instance was still running, or is dropped if it was not.
 */
export function withStrays(before: ServicePlan, after: ServicePlan, facts: StrayFacts, wallMs: number): ServicePlan {
  const planned = (nodeId: NodeId): PlannedNode | undefined => after.nodes.find((node) => node.nodeId === nodeId)
  const isTakenAway = ({ nodeId, generation, runId }: PlannedNode): boolean => {
    const { job, count, isSingleton } = deploymentOf(before, generation)
    if (!facts.isDead(nodeId) || count === 'every' || isSingleton) return false
    return job ? runId !== undefined && planned(nodeId)?.runId !== runId : !planned(nodeId)
  }
  const fresh = before.nodes.filter(isTakenAway).map(({ nodeId }): StrayInstance => ({ nodeId, sinceMs: wallMs }))
  if (fresh.length === 0 && !after.strays) return after
  const { strays: known = [], ...rest } = after
  const strays = known
    .filter(({ nodeId, sinceMs }) => wallMs - sinceMs < REMEMBERED_MS && fresh.every((one) => one.nodeId !== nodeId))
    .flatMap((stray) => {
      if (!facts.hasReported(stray.nodeId)) return [stray]
      const { hasData: hadData, ...place } = stray
      const report = facts.report(stray.nodeId, after.service)
      const hasFinished = deploymentOf(after).job?.kind === 'once' && report?.run?.state === 'succeeded'
      const hasRun = report !== undefined && (isRunning(report) || hasFinished)
      const isElsewhere = after.nodes.some(({ nodeId }) => nodeId !== stray.nodeId)
      const hasData = (hadData || report?.hasData) && isPinnedToData(deploymentOf(after)) && !planned(stray.nodeId)
      const isOverlap = hasRun && (isElsewhere || after.job !== undefined)
      if (stray.untilMs === undefined && !isOverlap && !hasData) return []
      const untilMs = stray.untilMs ?? (isOverlap ? wallMs : stray.sinceMs)
      return [{ ...place, untilMs, ...(hasData && { hasData: true as const }) }]
    })
  const all = [...fresh, ...strays].slice(0, STRAYS_MAX)
  return all.length > 0 ? { ...rest, strays: all } : rest
}
