import { DeployError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import { DATABASE_CALL_MS_MAX, type DatabaseCall } from '../contract/database-schemas.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import { writerOf } from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { serverOf } from '../engines/engines.ts'

export interface DatabaseCallNeeds {
  clock: Clock
  random: Random
  calls: Caller
  identity: NodeIdentity
  state: Pick<DesiredState, 'plan'>
  orchestrator: Pick<StoredOrchestrator, 'get'>
}

/** @throws {DeployError} P2P_DEPLOY_REFUSED unless the instance that writes the database's data is running */
export function runningWriter({ state, orchestrator }: DatabaseCallNeeds, service: string): NodeId {
  const writer = writerOf([state.plan(service) ?? []].flat())
  const instance = orchestrator
    .get(service)
    .instances.find((each) => each.nodeId === writer && each.state === 'running')
  if (instance) return instance.nodeId
  throw new DeployError('P2P_DEPLOY_REFUSED', `${service} is not running. See p2p why ${service}`, { service })
}

/** Calls a function of a database's library on its node. @returns what it printed @throws {DeployError} P2P_DEPLOY_REFUSED */
export async function callDatabase(
  needs: DatabaseCallNeeds,
  service: string,
  call: DatabaseCall,
  {
    signal = new AbortController().signal,
    ...args
  }: { user?: string; password?: string; process?: number; signal?: AbortSignal } = {},
): Promise<string> {
  const nodeId = runningWriter(needs, service)
  const params = { service_name: service, call, ...args }
  const {
    deployment: { database },
    replication,
  } = needs.orchestrator.get(service)
  if (call !== 'facts' && database && serverOf(database.kind).replication?.hasLocalAccounts)
    for (const standby of replication?.copies.filter(({ state }) => state === 'streaming' || state === 'connecting') ??
      [])
      await callOnNode(needs, standby.nodeId, params, signal)
  return callOnNode(needs, nodeId, params, signal)
}

/** Calls a function of the library of the copy on one node. */
export async function callOnNode(
  needs: DatabaseCallNeeds,
  nodeId: NodeId,
  params: { service_name: string; call: DatabaseCall },
  signal: AbortSignal = new AbortController().signal,
): Promise<string> {
  const context = contextOfNode(needs, needs.identity, 'orchestrator', DATABASE_CALL_MS_MAX, signal)
  const { output } = (await needs.calls.call('deploy_agent/call_database', params, context, nodeId)) as {
    output: string
  }
  return output
}
