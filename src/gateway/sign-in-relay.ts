import type { Component } from '../base/component.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import type { Membership } from '../base/cluster/member.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import { RpcError } from '../base/errors.ts'
import { contextOfNode, type Caller } from '../service/index.ts'
import type { SignInFacts } from './contract/gateway-settings.ts'
import type { GatewayProcess } from './gateway-process.ts'

const RESPONSE_MS_MAX = 10_000

export interface SignInRelayNeeds {
  clock: Clock
  random: Random
  membership: Membership
  calls: Caller
  process: Pick<GatewayProcess, 'followSignIns' | 'onQuestion'>
  facts: { current(): SignInFacts; onChange(listener: () => void): () => void }
}

/**
 * Sends session state to the gateway process, and relays that process's calls to the coordinator. The process is not a node, so it cannot make
 * such calls itself.
 */
export function createSignInRelay(needs: SignInRelayNeeds, identity: NodeIdentity): Component {
  const { membership, calls, process, facts } = needs
  const stopped = new AbortController()
  let unsubscribe: (() => void) | undefined
  return {
    name: 'sign-ins',
    async start() {
      process.onQuestion(async (method, params, coordinator) => {
        if (method !== 'dial_gateway' && membership.get(coordinator)?.record.role !== 'coordinator') {
          throw new RpcError('P2P_RPC_ACCESS_DENIED', `${coordinator} is not a coordinator`)
        }
        const context = contextOfNode(needs, identity, 'gateway', RESPONSE_MS_MAX, stopped.signal)
        return calls.call(`gateway/${method}`, params, context, coordinator)
      })
      unsubscribe = facts.onChange(() => process.followSignIns(facts.current()))
      process.followSignIns(facts.current())
    },
    async stop() {
      unsubscribe?.()
      stopped.abort(new Error('The node is stopping'))
    },
  }
}
