import type { NodeId } from '../../base/cluster/identity.ts'
import { type AgentCallNeeds, callAgent } from './call-agent.ts'

/** Longer than the time that a node waits for its engine. */
const CHECK_MS_MAX = 15_000
/** A project's deploy asks about the same engine several times for each service. A response without a problem is reused for this long. */
const REUSE_MS = 500

/** Returns a sentence, with the node's name and the fix, for each of the nodes whose container engine does not respond. */
export type EngineCheck = (nodeIds: readonly NodeId[]) => Promise<string[]>

/** A node that is unreachable is not reported, because the rollout deals with it. */
export function engineCheck(needs: AgentCallNeeds): EngineCheck {
  const respondedMs = new Map<NodeId, number>()
  const check = async (nodeId: NodeId): Promise<string[]> => {
    for (const [other, atMs] of respondedMs) if (needs.clock.nowMs() - atMs >= REUSE_MS) respondedMs.delete(other)
    if (respondedMs.has(nodeId)) return []
    const response = await callAgent(needs, nodeId, 'check_engine', {}, CHECK_MS_MAX).catch(() => undefined)
    const problem = (response as { problem: string | null } | undefined)?.problem
    if (problem === null) respondedMs.set(nodeId, needs.clock.nowMs())
    return problem ? [`${nodeId}: ${problem}`] : []
  }
  return async (nodeIds) => (await Promise.all(nodeIds.map(check))).flat()
}
