import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'

export interface AgentCallNeeds {
  clock: Clock
  random: Random
  calls: Caller
  identity: NodeIdentity
}

/** Calls a method of a node's `deploy_agent`, as the service `orchestrator`. */
export function callAgent(
  needs: AgentCallNeeds,
  nodeId: NodeId,
  method: string,
  params: object,
  timeoutMs: number,
  signal: AbortSignal = new AbortController().signal,
): Promise<unknown> {
  const context = contextOfNode(needs, needs.identity, 'orchestrator', timeoutMs, signal)
  return needs.calls.call(`deploy_agent/${method}`, params, context, nodeId)
}
