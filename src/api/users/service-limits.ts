import { RpcError } from '../../base/errors.ts'
import type { Principal } from '../../base/identity.ts'
import { previewPrefixOf } from '../../deploy/contract/previews.ts'
import type { Host } from '../../gateway/contract/gateway-admin.ts'
import { formatHost, HostTable } from '../../gateway/index.ts'
import type { RouteNeeds } from '../http-needs.ts'

/** A service account that may deploy only some services and projects. */
export interface LimitedAccount {
  name: string
  /** Includes the current services of its projects. */
  services: readonly string[]
  projects: readonly string[]
  /** Set if it may deploy only the previews of these projects. `projects` are then the previews that exist. */
  previewsOf?: readonly string[]
}

/** Returns the caller's limits, or undefined if it has none. Only coordinators can look up limits, and only they accept deploys. */
export function limitsOf(
  caller: Principal,
  needs: Pick<RouteNeeds, 'people' | 'projects' | 'previews'>,
): LimitedAccount | undefined {
  if (caller.kind !== 'person' || (caller.rights !== 'deploy' && caller.rights !== 'previews')) return undefined
  // An account that cannot be looked up may deploy nothing.
  const { services, projects = [] } = needs.people?.admin?.limitsOf(caller.name) ?? { services: [] }
  if (!services) return undefined
  const previews = needs.previews?.list() ?? []
  const isForPreviews = caller.rights === 'previews'
  const own = isForPreviews
    ? previews.flatMap(({ project, runsAs }) => (projects.includes(project) ? runsAs : []))
    : projects.filter((project) => !previews.some(({ runsAs }) => runsAs === project))
  const owned = own.flatMap((project) => needs.projects?.get(project)?.services ?? [])
  return {
    name: caller.name,
    services: [...services, ...owned],
    projects: own,
    ...(isForPreviews && { previewsOf: projects }),
  }
}

/** Returns the only services and projects that the caller may see, or undefined if it may see all. */
export function viewLimitsOf(caller: Principal, needs: Parameters<typeof limitsOf>[1]): LimitedAccount | undefined {
  return caller.kind === 'person' && caller.rights === 'previews' ? limitsOf(caller, needs) : undefined
}

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED unless the account is unlimited, or was made for the project's previews */
export function requireOwnPreviews(account: LimitedAccount | undefined, project: string): void {
  if (!account || account.previewsOf?.includes(project)) return
  const fix = `Ask an admin for another token: p2p users add NAME --program previews --project ${project}`
  throw deniedError(account, `it cannot change the previews of ${project}. ${fix}`)
}

/** @throws {RpcError} P2P_RPC_ACCESS_DENIED if the account is limited to other services */
export function requireOwnService(account: LimitedAccount | undefined, service: string): void {
  if (account && !account.services.includes(service)) throw deniedError(account, `it cannot change ${service}`)
}

/** Like {@link requireOwnService}, but also allows a service that one of the account's projects may be about to add. */
export function requireOwnBundle(account: LimitedAccount | undefined, service: string, isDeployed: boolean): void {
  const prefixes = account?.previewsOf?.map(previewPrefixOf) ?? account?.projects
  if (isDeployed || !prefixes?.some((prefix) => service.startsWith(`${prefix}-`))) requireOwnService(account, service)
}

/**
 * Checks that a limited account has the project. Having each of its services is enough to update them.
 * @param current the project's services, including those of a Compose file that 3.0 or 3.1 deployed
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireOwnProject(
  account: LimitedAccount | undefined,
  project: string,
  current: readonly string[],
): void {
  if (!account || account.projects.includes(project)) return
  if (current.length === 0 || current.some((service) => !account.services.includes(service)))
    throw deniedError(account, `it cannot deploy the project ${project}`)
}

/**
 * Checks that a limited account routes a host to one of its services and takes no requests from any other service. A new path or subdomain
 * could do that, so every host that overlaps the name must already belong to the account's services.
 * @param service undefined for a redirect, or if the target is unchanged
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireOwnHost(
  account: LimitedAccount | undefined,
  hosts: readonly Host[],
  { name, path, service }: Pick<Host, 'name' | 'path'> & { service: string | undefined },
): void {
  if (!account) return
  if (service === undefined) throw deniedError(account, 'it can only route a host to one of those services')
  requireOwnService(account, service)
  const current = hosts.find((host) => host.name === name && host.path === path)
  const affected = current ? [current] : hosts.filter((host) => covers(host.name, name) || covers(name, host.name))
  const foreign = affected.find((host) => !account.services.includes(host.service ?? ''))
  if (foreign && account.previewsOf)
    throw new RpcError(
      'P2P_RPC_ACCESS_DENIED',
      `a preview cannot take requests from ${foreign.name}: give it another name or host`,
    )
  if (foreign)
    throw deniedError(account, `it cannot take requests from ${foreign.name}. Ask an operator to add the host`)
  // A service that has lost its protected host could then be given an open one.
  if (current && current.service !== service && new HostTable(hosts).guardsOf(name).length > 0) {
    throw deniedError(
      account,
      `it cannot move ${formatHost(current)}, which has access rules. Ask an operator to move it`,
    )
  }
}

function covers(pattern: string, name: string): boolean {
  return pattern === name || (pattern.startsWith('*.') && name.endsWith(pattern.slice(1)))
}

function deniedError({ name, services, projects, previewsOf }: LimitedAccount, consequence: string): RpcError {
  const scope = previewsOf
    ? `the previews of ${previewsOf.join(', ')}`
    : projects.length > 0
      ? `the project ${projects.join(', ')}`
      : services.join(', ')
  const message = `Service account ${name} is limited to ${scope || 'no services'}, so ${consequence}`
  return new RpcError('P2P_RPC_ACCESS_DENIED', message, { name })
}
