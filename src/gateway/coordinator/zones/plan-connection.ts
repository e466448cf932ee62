import { isPrivateAddress } from '../../../base/net/private-address.ts'
import type { ZonePlan, ZoneSettings } from '../../contract/zones.ts'
import { addressProblems, edgeCertificateNotes, listChanges } from './describe-zone.ts'
import { addressesIn, type JudgedGateway, ownAddresses } from './gateway-health.ts'
import { planName } from './plan-name.ts'
import { isAddressRecord } from './provider.ts'
import { parseServer } from './rfc2136.ts'
import { zoneError } from './zone-settings.ts'
import type { Ledger, TextRecord, ZoneSync } from './zone-sync.ts'

/** The record by which clusters notice each other in a zone. Writing it also proves that the credential may write. */
export function markerOf(zone: string, cluster: string): TextRecord {
  return { name: `_p2p-cluster.${zone}`, value: cluster }
}

/** Guesses that a zone is for the local network if neither its server nor any gateway has a public address. */
export function looksPrivate(
  { provider, endpoint = '', addresses = [] }: ZoneSettings,
  gateways: readonly JudgedGateway[],
): boolean {
  const own = gateways.flatMap(({ member }) => ownAddresses(member?.record))
  return (
    provider === 'rfc2136' &&
    own.length > 0 &&
    [parseServer(endpoint)?.host ?? '', ...own, ...addresses].every(isPrivateAddress)
  )
}

/** Extends a ledger with the hosts' records that point only at gateways. The zone must have been read. */
export function withAdopted(ledger: Ledger, sync: ZoneSync, gateways: readonly JudgedGateway[]): Ledger {
  const { wanted, targets, records } = sync.facts()
  const known = new Set([
    ...targets.map(({ address }) => address),
    ...gateways.flatMap(({ member }) => ownAddresses(member?.record)),
  ])
  const adopted = [...wanted]
    .map((name) => records.get(name)?.filter(isAddressRecord) ?? [])
    .filter((found) => found.every(({ value }) => known.has(value)))
    .flat()
  const added = new Set(adopted.map(({ value }) => value)).difference(
    new Set(ledger.addresses.map(({ address }) => address)),
  )
  return {
    ...ledger,
    names: [...new Set([...ledger.names, ...adopted.map(({ name }) => name)])],
    addresses: [...ledger.addresses, ...[...added].map((address) => ({ address }))],
  }
}

/**
 * Says what connecting a zone would change. The zone must have been read.
 * @param managed the names that were the cluster's before
 * @throws {RpcError} P2P_GATEWAY_ZONE_INVALID
 */
export function planConnection(
  sync: ZoneSync,
  { cluster, gateways, managed }: { cluster: string; gateways: readonly JudgedGateway[]; managed: readonly string[] },
): ZonePlan {
  const { zone, settings, records } = sync
  if (settings.provider === 'none') return { zone, changes: [], warnings: [] }
  const marker = markerOf(zone, cluster)
  const isMarked = sync.findText(marker) !== undefined
  const other = records.get(marker.name)?.find(({ type }) => type === 'TXT')
  if (other && !isMarked && !settings.is_shared) {
    throw zoneError(
      `Another cluster (${other.value}) manages ${zone}. Run "p2p zones remove ${zone}" there, or if it is gone, delete the TXT record ${marker.name}. To let each cluster manage its own names, add --shared`,
    )
  }
  const unpublished = addressProblems(settings, gateways)
  if (unpublished[0] !== undefined && gateways.every((gateway) => addressesIn(settings, gateway).length === 0))
    throw zoneError(unpublished[0])
  const facts = sync.facts()
  const plans = [...facts.wanted].sort().map((name) => planName(name, facts))
  const proxied = plans.flatMap(({ name, add }) => (add.some(({ isProxied }) => isProxied) ? name : []))
  const bypassesProxy = !settings.addresses && gateways.some(({ isBehindProxy }) => isBehindProxy)
  return {
    zone,
    changes: [
      ...plans.flatMap((plan) => listChanges(plan, !managed.includes(plan.name))),
      ...(isMarked ? [] : [{ action: 'add' as const, type: 'TXT', ...marker }]),
    ],
    warnings: [
      ...unpublished,
      ...(bypassesProxy
        ? ['The records will name the gateways themselves. To publish their load balancer instead, add --address IP']
        : []),
      ...edgeCertificateNotes(zone, proxied),
      ...plans.flatMap(({ name, conflict }) => conflict ?? sync.proxiedBucketText(name) ?? []),
    ],
  }
}
