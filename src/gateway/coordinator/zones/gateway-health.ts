import { isIP } from 'node:net'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { isLoopback } from '../../../base/net/is-loopback.ts'
import type { Member, NodeRecord } from '../../../base/cluster/member.ts'
import { isPrivateAddress } from '../../../base/net/private-address.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import { parseHostPort } from '../../../transport/index.ts'
import type { GatewayState } from '../../contract/gateway-admin.ts'
import type { ZoneSettings } from '../../contract/zones.ts'
import { canonicalAddress } from './provider.ts'

/** How long a gateway must be healthy before it returns to DNS. The time doubles with each recent failure. */
const STEADY = { minMs: 30_000, maxMs: 2 * MINUTE_MS }
const FAILURES_EXPIRE_MS = 15 * MINUTE_MS
/** A restart or an election takes less than this. */
const UNKNOWN_MS_MAX = MINUTE_MS

/** A gateway that is `returning` serves, but is published only if no other does. One that is `unknown` is neither added nor removed. */
export type GatewayCondition = 'steady' | 'returning' | 'unknown' | 'down'

export interface GatewayHealthFacts {
  nodeId: NodeId
  member: Member | undefined
  state: GatewayState['state']
  isDrained: boolean
  isBehindProxy: boolean
}

export interface JudgedGateway extends GatewayHealthFacts {
  health: GatewayCondition
}

interface History {
  seen: 'up' | 'unknown' | 'down'
  sinceMs: number
  failures: number
  isWithdrawn: boolean
}

export function isServing({ health }: { health: GatewayCondition }): boolean {
  return health === 'steady' || health === 'returning'
}

/** Withdraws a gateway immediately, and lets it return slowly, so that one that flaps stays out of DNS. */
export class GatewayHealth {
  #histories = new Map<NodeId, History>()

  /** @param wasWithdrawn whether an earlier leader has withdrawn the gateway */
  judge(
    nowMs: number,
    gateways: readonly GatewayHealthFacts[],
    wasWithdrawn: (nodeId: NodeId) => boolean,
  ): JudgedGateway[] {
    const earlier = this.#histories
    this.#histories = new Map()
    return gateways.map((gateway) => {
      const { nodeId, isDrained } = gateway
      const seen = observe(gateway)
      const history = earlier.get(nodeId) ?? { seen, sinceMs: nowMs, failures: 0, isWithdrawn: wasWithdrawn(nodeId) }
      this.#histories.set(nodeId, history)
      if (seen !== history.seen) {
        if (nowMs - history.sinceMs > FAILURES_EXPIRE_MS) history.failures = 0
        if (seen === 'down' && !isDrained) history.failures++
        Object.assign(history, { seen, sinceMs: nowMs })
      }
      const health = healthOf(history, nowMs - history.sinceMs)
      history.isWithdrawn = health === 'down' || (history.isWithdrawn && health !== 'steady')
      return { ...gateway, health }
    })
  }
}

function observe({ member, state, isDrained }: GatewayHealthFacts): History['seen'] {
  const isGone = member?.status === 'dead' || (member?.status === 'left' && !member.record.isRestarting)
  if (isGone || isDrained || state === 'failed') return 'down'
  return state === 'running' ? 'up' : 'unknown'
}

function healthOf({ seen, failures, isWithdrawn }: History, forMs: number): GatewayCondition {
  if (seen !== 'up') return forMs > UNKNOWN_MS_MAX ? 'down' : seen
  const waitMs = Math.min(STEADY.minMs * 2 ** Math.max(0, failures - 1), STEADY.maxMs)
  return isWithdrawn && forMs < waitMs ? 'returning' : 'steady'
}

/** Lists a node's IP addresses, without those that only other nodes claim for it: a worker must not be able to redirect the sites. */
export function ownAddresses({
  publicAddresses = [],
  addresses = [],
  reportedAddresses,
  gatewayAddress,
}: Partial<NodeRecord> = {}): string[] {
  const announced = [...publicAddresses, ...addresses].flatMap((text) =>
    reportedAddresses?.includes(text) ? [] : (parseHostPort(text)?.host ?? []),
  )
  return [gatewayAddress ?? [], announced]
    .flat()
    .filter((host) => isIP(host) !== 0)
    .map(canonicalAddress)
}

/** Chooses at most one IPv4 and one IPv6 address of a gateway for a zone. */
export function addressesIn(settings: ZoneSettings, { member }: GatewayHealthFacts): string[] {
  const usable = ownAddresses(member?.record)
    .filter((address) => isPrivateAddress(address) === (settings.is_private ?? false))
    .sort((a, b) => Number(isLoopback(a)) - Number(isLoopback(b)))
  return (settings.is_ipv4_only ? [4] : [4, 6]).flatMap((family) => usable.find((each) => isIP(each) === family) ?? [])
}
