import { nodeList } from '../../../base/cluster/peer-paths.ts'
import { type GatewayHealthFacts, isServing } from './gateway-health.ts'
import { ttlOf } from './zone-settings.ts'
import type { ZoneSync } from './zone-sync.ts'

/** The time to notice a loss and elect a leader; see bench/drill.ts. */
const FAILOVER_S = 20

interface GatewayLoss extends GatewayHealthFacts {
  losesControl: boolean
  zoneOf: (name: string) => ZoneSync | undefined
  hasScript: (name: string) => boolean
}

/** Says what the visitors of these names would see if one of several gateways died. */
export function predictVisitors(names: readonly string[], loss: GatewayLoss): string[] {
  const withScript = loss.losesControl
    ? 'would wait or fail until you act, because only a leader runs the gateway script'
    : `would wait about ${FAILOVER_S} s, until your gateway script has run`
  return [...Map.groupBy(names, loss.zoneOf)].flatMap(([sync, members]) => {
    const usual = outcomeIn(sync, loss)
    const outcomeOf = (name: string): string | undefined => {
      if (sync?.plans.get(name)?.conflict) return 'follow records that the cluster does not manage. See: p2p zones'
      if (sync?.sender.lastingRefusalOf(name)) return 'follow records that the cluster cannot change. See: p2p zones'
      // A script does not help while the records name the gateways themselves.
      return loss.hasScript(name) && (!sync || sync.settings.addresses) ? withScript : usual
    }
    return [...Map.groupBy(members, outcomeOf)].flatMap(([outcome, some]) =>
      outcome ? `Some visitors of ${nodeList(some)} ${outcome}` : [],
    )
  })
}

function outcomeIn(
  sync: ZoneSync | undefined,
  { nodeId, isBehindProxy, losesControl }: GatewayLoss,
): string | undefined {
  if (sync ? sync.settings.addresses : isBehindProxy)
    return 'would wait until your load balancer or floating address has switched over'
  const stays = `would wait or fail until you take ${nodeId} out of DNS`
  if (!sync) return `${stays}. To automate that: p2p zones add ZONE`
  const serving = sync.targets().filter(isServing)
  if (!serving.some((target) => target.nodeId === nodeId)) return undefined
  if (serving.every((target) => target.nodeId === nodeId))
    return 'would fail, because no other gateway is published. For the cause, run: p2p zones'
  if (losesControl) return `${stays}, because only a leader updates the zone`
  if (sync.failure) return `${stays}. For the cause, run: p2p zones`
  return `would wait or fail for up to ${FAILOVER_S + ttlOf(sync.settings)} s, until ${nodeId} has left DNS and its caches`
}
