import { messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import type { DataPosition } from '../../data/index.ts'
import type { Lease } from '../model.ts'

const AGENT_SERVICE = 'deploy_agent'

const CALL_TIMEOUT_MS = 10_000
/** A data transfer fails if nothing arrives for this long. */
const DATA_IDLE_MS_MAX = 60_000

export interface AgentClientNeeds {
  clock: Clock
  random: Random
  log: Logger
  identity: NodeIdentity
  membership: Membership
  calls: Caller
}

/** Makes the agent's calls to the leader and to the agents of other nodes. */
export class AgentClient {
  readonly #needs: AgentClientNeeds

  constructor(needs: AgentClientNeeds) {
    this.#needs = needs
  }

  callLeader(method: string, params: object, signal: AbortSignal): Promise<unknown> {
    const context = contextOfNode(this.#needs, this.#needs.identity, AGENT_SERVICE, CALL_TIMEOUT_MS, signal)
    const leader = leaderOf(this.#needs.membership)?.record.nodeId ?? 'coordinator'
    return this.#needs.calls.call(method, params, context, leader)
  }

  async readData(
    service: string,
    from: NodeId,
    { entries, offset, ahead }: DataPosition & { ahead: string[] },
    signal: AbortSignal,
  ): Promise<AsyncIterable<unknown>> {
    const context = contextOfNode(this.#needs, this.#needs.identity, AGENT_SERVICE, DATA_IDLE_MS_MAX, signal)
    const params = { service_name: service, entries, offset, ...(ahead.length > 0 && { ahead }) }
    return (await this.#needs.calls.call('deploy_agent/read_files', params, context, from)) as AsyncIterable<unknown>
  }

  readAhead(service: string, from: NodeId, signal: AbortSignal): Promise<AsyncIterable<unknown>> {
    const context = contextOfNode(this.#needs, this.#needs.identity, AGENT_SERVICE, DATA_IDLE_MS_MAX, signal)
    return this.#needs.calls.call('deploy_agent/read_ahead', { service_name: service }, context, from) as Promise<
      AsyncIterable<unknown>
    >
  }

  async readWritten(
    from: NodeId,
    set: { service: string; key: string },
    signal: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>> {
    const context = contextOfNode(this.#needs, this.#needs.identity, AGENT_SERVICE, DATA_IDLE_MS_MAX, signal)
    return (await this.#needs.calls.call('deploy_agent/read_written', set, context, from)) as AsyncIterable<Uint8Array>
  }

  async renewLease({ id }: Lease, witness: NodeId): Promise<boolean> {
    const { signal } = new AbortController()
    const context = contextOfNode(this.#needs, this.#needs.identity, AGENT_SERVICE, CALL_TIMEOUT_MS, signal)
    try {
      const response = await this.#needs.calls.call('deploy_agent/renew_lease', { id }, context, witness)
      return (response as { is_renewed: boolean }).is_renewed
    } catch (error) {
      this.#needs.log.debug('Failed to renew singleton lease', { witness, reason: messageOf(error) })
      return false
    }
  }
}
