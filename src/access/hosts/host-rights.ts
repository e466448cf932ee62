import { RpcError } from '../../base/errors.ts'
import { includesRole, type UserRole, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import type { GatewayAdmin, Host, HostChange } from '../../gateway/contract/gateway-admin.ts'
import { coversName, formatHost, HostTable, isDashboard } from '../../gateway/index.ts'
import { Permit } from '../rights/permit.ts'
import type { Rights, RightsNeeds } from '../rights/rights.ts'

/**
 * Checks that the caller may change a host's routing. Only admins may change the routing of the dashboard's hostname, because users enter
 * their passwords there.
 * @param target the new target, or undefined if the target is unchanged or the host is being removed
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireMayRoute(
  caller: Principal,
  admin: Pick<GatewayAdmin, 'hosts'>,
  place: Pick<Host, 'name' | 'path'>,
  target?: { service?: string | undefined },
): void {
  if (caller.kind === 'person' && caller.role === 'admin') return
  const isNow = admin.hosts().some((host) => host.name === place.name && isDashboard(host))
  if (!isNow && !(target && isDashboard(target))) return
  const message = `Only admins can change ${formatHost(place)}, because it serves the dashboard, where users enter their passwords. ${principalLabel(caller)} is not an admin`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { host: formatHost(place) })
}

/** Whether the new login setting admits more users than the current one. */
export function loosensLogin(
  admin: Pick<GatewayAdmin, 'hosts'>,
  place: Pick<Host, 'name' | 'path'>,
  login: UserRole | null | undefined,
): boolean {
  const shown = formatHost(place)
  const current = admin.hosts().find((host) => formatHost(host) === shown)?.login
  return login !== undefined && current !== undefined && (login === null || !includesRole(login, current))
}

/**
 * Checks that a service account does not open a protected service by routing another host to it. The new host must be protected at least as
 * well as one of the hosts that already lead to the same pages.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireSameProtection(caller: Principal, hosts: readonly Host[], change: HostChange): void {
  const { service } = change
  if (caller.kind !== 'person' || caller.rights === undefined || service === undefined) return
  const current = hosts.find((host) => formatHost(host) === formatHost(change))
  if (current?.service === service) return
  const { name, path, by, atMs, settings } = change
  const added: Host = { ...current, name, path, service, by, atMs, ...(settings?.login && { login: settings.login }) }
  const others = hosts.filter((host) => host !== current)
  const before = new HostTable(hosts)
  const after = new HostTable([...others, added])
  const guardsOf = (host: Host): Host[] => [
    ...before.covering(host),
    ...before.guardsOf(host.name).filter((guard) => guard.service === host.service),
  ]
  const applyTo = (host: Host, guards: readonly Host[]): boolean => {
    const rules = after.covering(host).map((rule) => (rule === added && current ? current : rule))
    return guards.every((guard) => rules.includes(guard) || isMatchedLogin(guard, after.covering(host)))
  }
  const routesToSamePages = (host: Host): boolean =>
    host.port === added.port &&
    (host.path === '/' || (host.path === path && host.stripPrefix === added.stripPrefix)) &&
    !hosts.some(
      (other) => other.name === host.name && other.path.length > host.path.length && other.service !== service,
    )
  const own = hosts.filter((host) => host.service === service)
  const isMatched = own.some((host) => routesToSamePages(host) && applyTo(added, guardsOf(host)))
  // A hostname's first host without a path ends the rules that its other hosts inherit from a wildcard.
  const guarded =
    (isMatched ? undefined : own.find((host) => guardsOf(host).length > 0)) ??
    others.find((host) => host.name === name && !applyTo(host, before.covering(host)))
  if (!guarded) return
  const [{ login }] = guardsOf(guarded) as [Host]
  const fix = `${login === undefined ? 'Ask' : `Add --login ${login}, or ask`} an operator to add the host`
  const message = `${caller.name} cannot route ${formatHost(added)} to ${service}, because that would bypass the access rules of ${formatHost(guarded)}. ${fix}`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { host: formatHost(added) })
}

/** Whether a host's only rule is a login, and one of the other rules requires at least the same role. */
function isMatchedLogin({ login, passwordHash, allow, pause }: Host, rules: readonly Host[]): boolean {
  if (login === undefined || (passwordHash ?? allow ?? pause) !== undefined) return false
  return rules.some((rule) => rule.login !== undefined && includesRole(rule.login, login))
}

/** Returns the services whose hosts the caller may change. A member's previews get hosts only from their deploys, which apply the admin's rules. */
export function hostPermit({ projects }: Pick<RightsNeeds, 'projects'>, rights: Rights, permit = rights.own()): Permit {
  const { limits } = permit
  if (!limits || !rights.isMember) return permit
  const services = limits.previewsOf.flatMap((project) => projects?.get(project)?.services ?? [])
  return new Permit({ ...limits, services, previewsOf: [] })
}

/** Returns a host outside the permit that shares requests or access rules with a hostname. */
export function foreignHost(permit: Permit, hosts: readonly Host[], name: string): Host | undefined {
  return hosts.find(
    (host) => (coversName(host.name, name) || coversName(name, host.name)) && !permit.hasHost(host, hosts),
  )
}

/** Other paths and subdomains inherit a host's rules, so all of them must be within the permit. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
export function requireWholeName(permit: Permit, hosts: readonly Host[], name: string): void {
  if (foreignHost(permit, hosts, name))
    throw permit.denial(`cannot change the rules of ${name}, because other services depend on them. Ask an admin`)
}

/** Returns the services that a sign-in at a hostname opens. */
export function servicesAt(hosts: readonly Host[], name: string): string[] {
  const hasRoot = hosts.some((host) => host.name === name && host.path === '/')
  const served = hosts.filter((host) => (hasRoot ? host.name === name : coversName(host.name, name)))
  return served.flatMap((host) => (isDashboard(host) ? [] : (host.service ?? [])))
}

/**
 * Checks that a limited caller routes a host to one of its services and takes no requests from any other service. A new path or subdomain
 * could do that, so every host that overlaps the name must already belong to the caller's services.
 * @param service undefined for a redirect, or if the target is unchanged
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireOwnHost(
  permit: Permit,
  hosts: readonly Host[],
  { name, path, service }: Pick<Host, 'name' | 'path'> & { service: string | undefined },
): void {
  if (!permit.limits) return
  if (service === undefined) throw permit.denial('can only route a host to one of those services')
  permit.requireService(service)
  const current = hosts.find((host) => host.name === name && host.path === path)
  const foreign = current ? (permit.hasHost(current, hosts) ? undefined : current) : foreignHost(permit, hosts, name)
  if (foreign && permit.limits.previewsOf.length > 0)
    throw new RpcError(
      'P2P_RPC_ACCESS_DENIED',
      `a preview cannot take requests from ${foreign.name}: give it another name or host`,
    )
  if (foreign) {
    // Another project's hostname would be hidden from a member.
    const other =
      permit.limits.isMember && foreign.name !== name ? `another project's host, which overlaps ${name}` : foreign.name
    throw permit.denial(`cannot take requests from ${other}. Ask ${permit.superior} to add the host`)
  }
  // A service that has lost its protected host could then be given an open one.
  if (current && current.service !== service && new HostTable(hosts).guardsOf(name).length > 0) {
    throw permit.denial(`cannot move ${formatHost(current)}, which has access rules. Ask ${permit.superior} to move it`)
  }
}
