import { isOnline, type Membership } from '../base/cluster/member.ts'
import { pausedOn, updatingOn } from '../base/services/planned-stop.ts'
import { formatHostPort, type Transport } from '../transport/index.ts'
import type { GatewayPlan } from './contract/gateway-admin.ts'
import type { GatewaySettings, ServiceNode } from './contract/gateway-settings.ts'
import { DASHBOARD } from './dashboard-host.ts'
import { parseTarget } from './tunnel/tunnel-target.ts'

const TAKES_REQUESTS: ReadonlySet<string> = new Set(['healthy', 'failing'])

export interface GatewaySettingsNeeds {
  membership: Membership
  transport: Pick<Transport, 'address'>
}

/** Adds to a plan what this node knows of where its services run. */
export function settingsOfGateway(
  { membership, transport }: GatewaySettingsNeeds,
  plan: GatewayPlan,
  { cluster, traceRatio }: Pick<GatewaySettings, 'cluster' | 'traceRatio'>,
): GatewaySettings {
  const members = membership.members()
  const alive = members.filter(isOnline)
  const hasLostAll = alive.length <= 1 && members.some(({ status }) => status === 'dead')
  const { host, port } = transport.address()
  const nodes = new Map<string, ServiceNode[]>()
  for (const { nodeId, addresses: announced, services } of alive.map(({ record }) => record)) {
    // A machine without a network advertises no address but can still reach itself.
    const isAlone = announced.length === 0 && nodeId === plan.gateway.nodeId
    const addresses = isAlone ? [`127.0.0.1:${port}`] : announced
    if (nodeId === plan.signIn?.coordinator) nodes.set(DASHBOARD, [{ nodeId, addresses, version: '' }])
    for (const { name, version, health } of services) {
      if (name === DASHBOARD || !TAKES_REQUESTS.has(health)) continue
      nodes.set(name, [...(nodes.get(name) ?? []), { nodeId, addresses, version }])
    }
  }
  // A node pauses only the programs that outlive its restart. Its other services stop, and are back as soon as it is.
  const restarting = members.flatMap(({ record }) => (record.isRestarting ? record.services : []))
  const paused = new Set([...members.flatMap(pausedOn), ...restarting.map(({ name }) => name)])
  const updating = new Set(members.flatMap(updatingOn))
  return {
    cluster,
    traceRatio,
    plan,
    paused: Object.keys(plan.permits).filter((target) => paused.has(parseTarget(target).service)),
    updating: Object.keys(plan.permits).filter((target) => updating.has(parseTarget(target).service)),
    isCutOff: hasLostAll || !alive.some(({ record }) => record.role === 'coordinator'),
    ownNodeAddress: formatHostPort(host === '::' || host === '0.0.0.0' ? '127.0.0.1' : host, port),
    addresses: membership
      .self()
      .record.addresses.map((address) => address.replace(/:\d+$/, `:${plan.gateway.httpsPort}`)),
    services: Object.fromEntries(
      Object.keys(plan.permits).map((target) => [target, nodes.get(parseTarget(target).service) ?? []]),
    ),
  }
}
