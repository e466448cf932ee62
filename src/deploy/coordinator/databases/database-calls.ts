import { DeployError } from '../../../base/errors.ts'
import type { NodeIdentity } from '../../../base/identity.ts'
import type { Random } from '../../../base/random.ts'
import type { Clock } from '../../../base/time.ts'
import { type Caller, contextOfNode } from '../../../service/index.ts'
import { DATABASE_CALL_MS_MAX, type DatabaseCall } from '../../contract/database-schemas.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'

export interface DatabaseCallNeeds {
  clock: Clock
  random: Random
  calls: Caller
  identity: NodeIdentity
  orchestrator: Pick<StoredOrchestrator, 'get'>
}

/** Calls a function of a database's tools on its node. @returns what it printed @throws {DeployError} P2P_DEPLOY_REFUSED if it is not running */
export async function callDatabase(
  needs: DatabaseCallNeeds,
  service: string,
  call: DatabaseCall,
  { signal = new AbortController().signal, ...login }: { user?: string; password?: string; signal?: AbortSignal } = {},
): Promise<string> {
  const { nodeId } = needs.orchestrator.get(service).instances.find(({ state }) => state === 'running') ?? {}
  if (nodeId === undefined)
    throw new DeployError('P2P_DEPLOY_REFUSED', `${service} is not running. See p2p why ${service}`, { service })
  const context = contextOfNode(needs, needs.identity, 'orchestrator', DATABASE_CALL_MS_MAX, signal)
  const params = { service_name: service, call, ...login }
  const { output } = (await needs.calls.call('deploy_agent/call_database', params, context, nodeId)) as {
    output: string
  }
  return output
}
