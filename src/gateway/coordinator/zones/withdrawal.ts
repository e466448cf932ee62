import type { NodeId } from '../../../base/cluster/identity.ts'
import { isoSecond, MINUTE_MS } from '../../../base/time.ts'
import type { Withdrawal } from '../../contract/zones.ts'
import type { GatewayCondition } from './gateway-health.ts'
import { ttlOf } from './zone-settings.ts'
import { hasChanges, type ZoneSync } from './zone-sync.ts'

/** After this many consecutive failures, a drain stops waiting for the provider. */
const STUCK_FAILURES = 3
/** How long a drain waits beyond the TTL for adopted records, which may be cached for a day. */
const EXTRA_MS_MAX = 5 * MINUTE_MS

export function withdrawal(text: string, obstacle: string | undefined): Withdrawal {
  return { text: obstacle === undefined ? text : `${text}. ${obstacle}`, isStuck: obstacle !== undefined }
}

export function hasSuccessor(candidates: readonly { health: GatewayCondition }[]): boolean {
  return candidates.some(({ health }) => health !== 'down')
}

/** Lists the reasons why a zone may still send clients to a drained gateway. */
export function withdrawalsFrom(sync: ZoneSync, nodeId: NodeId, wallMs: number): Withdrawal[] {
  const targets = sync.targets()
  return sync.ledger.addresses.flatMap(({ address, nodeId: owner, expiresMs }) => {
    // The last address stays in DNS, and so does one that another gateway shares.
    if (owner !== nodeId || !hasSuccessor(targets) || hasSuccessor(targets.filter((each) => each.address === address)))
      return []
    if (expiresMs === undefined) return withdrawal(`${sync.zone} still names ${nodeId}`, obstacleTo(address, sync))
    if (expiresMs <= wallMs) return []
    const isLong = expiresMs - wallMs > ttlOf(sync.settings) * 1_000 + EXTRA_MS_MAX
    const text = `${nodeId} has left DNS, and serves until cached records expire at ${isoSecond(expiresMs)}`
    return withdrawal(text, isLong ? 'They used to have a longer TTL' : undefined)
  })
}

function obstacleTo(address: string, { failure, plans, sender }: ZoneSync): string | undefined {
  if (failure && failure.count >= STUCK_FAILURES) return failure.reason
  return plans
    .values()
    .filter(({ ours, desired }) => ours.some(({ value }) => value === address) && !desired.includes(address))
    .map((plan) => (hasChanges(plan) ? sender.lastingRefusalOf(plan.name) : plan.conflict))
    .find((reason) => reason !== undefined)
}
