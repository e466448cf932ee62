import { hash } from 'node:crypto'
import { nodeList } from '../../../base/cluster/peer-paths.ts'
import type { Zone, ZoneName, ZonePlan, ZoneSettings } from '../../contract/zones.ts'
import { coversName } from '../../host-name.ts'
import type { SideEffect } from './change-review.ts'
import { addressesIn, isServing, type JudgedGateway, ownAddresses } from './gateway-health.ts'
import { type NamePlan, planName, type ZoneFacts } from './plan-name.ts'
import type { DnsRecord } from './provider.ts'
import { References } from './references.ts'
import { ttlOf, zoneError } from './zone-settings.ts'
import { hasChanges, type ZoneSync } from './zone-sync.ts'

export function describeZone(sync: ZoneSync, gateways: readonly JudgedGateway[]): Zone {
  const { zone, settings, failure, rangesFailure, readAtMs } = sync
  const facts = sync.facts()
  const names = [...facts.wanted.union(facts.owned)].sort().map((name) => describeName(planName(name, facts), sync))
  const proxied = names.flatMap(({ name, is_proxied: isProxied }) => (isProxied ? name : []))
  const unknownProxy =
    rangesFailure !== undefined && proxied.length > 0
      ? [`Apps see the proxy's address instead of the visitor's, because its ranges are unknown. ${rangesFailure}`]
      : []
  return {
    zone,
    ...settings,
    ttl_s: ttlOf(settings),
    read_at_ms: readAtMs,
    names,
    problems: [...(failure ? [failure.reason] : []), ...unknownProxy, ...addressProblems(settings, gateways)],
    notes: [...gatewayNotes(gateways), ...edgeCertificateNotes(zone, proxied), ...unservedAliasNotes(facts)],
  }
}

function describeName(plan: NamePlan, sync: ZoneSync): ZoneName {
  const { name, desired, before = [], conflict } = plan
  const refusal = hasChanges(plan) ? sync.sender.refusalOf(name) : undefined
  const stateOf = (): ZoneName['state'] => {
    if (sync.failure || sync.readAtMs === undefined) return 'unknown'
    if (refusal !== undefined) return 'failed'
    if (conflict !== undefined) return plan.isHeld ? 'held' : 'conflict'
    return hasChanges(plan) || before.length === 0 ? 'pending' : 'ok'
  }
  return {
    name,
    state: stateOf(),
    desired,
    actual: before.map(({ value }) => value).sort(),
    ...(sync.isBehindProxy(name) && { is_proxied: true }),
    problem: refusal ?? conflict ?? sync.proxiedBucketText(name),
  }
}

/** Names the CNAMEs, such as `www`, that have followed a host to the gateways. */
function unservedAliasNotes({ records, wanted, owned }: ZoneFacts): string[] {
  const aliases = [...owned.intersection(wanted)]
    .flatMap((name) => References.of(records).to(name))
    .filter(({ type, name }) => type === 'CNAME' && !wanted.values().some((host) => coversName(host, name)))
  const [first] = aliases
  if (!first) return []
  const name = first.name.startsWith('*') ? `'${first.name}'` : first.name
  return [
    `No host serves ${nodeList(aliases.map((each) => each.name))}, which a CNAME sends to the gateways. To add one: p2p hosts set ${name} --redirect https://${first.value}`,
  ]
}

/** Warns of the proxied names that Cloudflare's free certificate does not cover. */
export function edgeCertificateNotes(zone: string, proxied: readonly string[]): string[] {
  const deep = proxied.filter((name) => name.slice(0, -zone.length).split('.').length > 2)
  if (deep.length === 0) return []
  return [
    `Cloudflare's free certificate covers only one level of subdomains, so HTTPS fails for ${nodeList(deep)} unless you have an advanced certificate. Otherwise, turn off the proxy for such names`,
  ]
}

function gatewayNotes(gateways: readonly JudgedGateway[]): string[] {
  if (gateways.length === 0) return ['There is no gateway. Add one: p2p gateways add NODE']
  if (!gateways.some(isServing)) return ['No gateway is healthy, so the last addresses stay']
  return gateways.flatMap(({ nodeId, health, isDrained }) => {
    if (health === 'returning') return `Gateway ${nodeId} is back, and is published once it has stayed healthy`
    return health === 'down' ? `Gateway ${nodeId} is ${isDrained ? 'drained' : 'down'}` : []
  })
}

/** Names the gateways that have no address for a zone. */
export function addressProblems(settings: ZoneSettings, gateways: readonly JudgedGateway[]): string[] {
  if (settings.addresses || settings.provider === 'none') return []
  return gateways.flatMap((gateway) => {
    const { nodeId, member } = gateway
    if (!member || addressesIn(settings, gateway).length > 0) return []
    const known = `Gateway ${nodeId} (${ownAddresses(member.record).join(', ')}) is not published`
    return settings.is_private
      ? `${known}, because it has no private address. To publish public addresses, add the zone again with --no-private`
      : `${known}, because the internet cannot reach a private address. Set public_address to an IP address in its config file. If the zone is for your own network, add it with --private`
  })
}

/**
 * Lists side effects for an admin's approval.
 * @param approved the digest of the list that the admin has seen
 * @throws {RpcError} P2P_GATEWAY_ZONE_INVALID if that was another list
 */
export function listEffects(
  effects: readonly SideEffect[],
  approved: string | undefined,
): Pick<ZonePlan, 'warnings' | 'affected_names' | 'digest'> {
  const warnings = [...new Set(effects.map(({ text }) => text))]
  const digest = hash('sha256', JSON.stringify(warnings.toSorted()))
  if (approved !== undefined && approved !== digest)
    throw zoneError('The zone or its hosts have changed since the side effects were listed. Run the command again')
  return { warnings, affected_names: [...new Set(effects.map(({ name }) => name))], digest }
}

/** Lists a plan's changes for a user. A record that only gets a new lifetime is not listed. */
export function listChanges({ ours, add, remove }: NamePlan, isAdopted: boolean): ZonePlan['changes'] {
  const without = (records: DnsRecord[], others: DnsRecord[]): DnsRecord[] =>
    records.filter(({ value }) => !others.some((other) => other.value === value))
  const removed = without(remove, add)
  const groups = { adopt: isAdopted ? without(ours, removed) : [], remove: removed, add: without(add, remove) }
  return (['adopt', 'remove', 'add'] as const).flatMap((action) =>
    groups[action].map(({ name, type, value }) => ({ action, name, type, value })),
  )
}
