import { type Principal, principalLabel } from '../../base/cluster/identity.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { GatewayAdmin, Host, HostChange } from '../../gateway/contract/gateway-admin.ts'
import type { RequestedHostSettings } from '../../gateway/contract/host-schemas.ts'
import { settingsOf, type HostTargetNeeds, knownService, refuseDatabase } from '../../gateway/hosts/index.ts'
import { formatHost, parseHost } from '../../gateway/index.ts'
import type { Rights } from '../rights/rights.ts'
import type { Permit } from '../rights/permit.ts'
import { requireOwnDomain, type DomainNeeds } from './domain-rights.ts'
import {
  hostPermit,
  loosensLogin,
  requireMayRoute,
  requireOwnHost,
  requireSameProtection,
  requireWholeName,
} from './host-rights.ts'
import { projectOfRedirect, requireOwnRedirect } from './redirect-rights.ts'

export interface HostChangeNeeds extends DomainNeeds, Pick<HostTargetNeeds, 'deployments'> {
  clock: Pick<Clock, 'wallMs'>
  random: Random
}

/** A caller who wants to change hosts, and the state against which they are checked. */
export interface HostContext {
  needs: HostChangeNeeds
  admin: Pick<GatewayAdmin, 'hosts'>
  rights: Rights
  /** The services whose hosts may change. */
  permit: Permit
}

interface HostRequest extends RequestedHostSettings {
  host: string
  service?: string | undefined
  redirect?: string | undefined
  /** The project whose owners manage the redirect. */
  project?: string | undefined
}

/**
 * Returns the service that a caller names as a host's target. Members are checked first, so that they cannot find out
 * which other services exist.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED, P2P_DEPLOY_UNKNOWN_SERVICE
 */
export function permittedTarget(needs: HostTargetNeeds, rights: Rights, name: string): string {
  if (rights.isMember) rights.own().requireService(name)
  return knownService(name, needs)
}

/** Converts a request to a change of a host. @throws {RpcError} P2P_RPC_ACCESS_DENIED if the caller may not make the change */
export async function permittedChange(
  { needs, admin, rights, permit: ownPermit }: HostContext,
  { host, service, redirect, project: named, ...settings }: HostRequest,
): Promise<HostChange> {
  const place = parseHost(host)
  const { caller } = rights
  const { login, ...others } = settings
  const current = admin.hosts().find((each) => formatHost(each) === formatHost(place))

  if (Object.keys(others).length > 0 || loosensLogin(admin, place, login)) requireUser(caller, host)
  requireMayRoute(caller, admin, place, { service })

  const changesRedirect = ownPermit.limits !== undefined && (redirect ?? current?.redirect) !== undefined
  const permit =
    changesRedirect && rights.isMember ? requireOwnRedirect(needs, rights, admin.hosts(), place) : ownPermit
  if (changesRedirect && !rights.isMember && current?.redirect !== undefined)
    throw permit.denial(
      `cannot take requests from ${formatHost(place)}, which is a redirect. Ask an operator to add the host`,
    )

  const keepsTarget = rights.isMember && service === undefined
  if (!(keepsTarget && changesRedirect))
    requireOwnHost(permit, admin.hosts(), { ...place, service: keepsTarget ? current?.service : service })
  requireOwnDomain(needs, permit, admin.hosts(), place)
  const project = redirect && projectOfRedirect(needs, rights, admin.hosts(), { ...place, redirect, project: named })
  if (rights.isMember && Object.keys(settings).length > 0) requireWholeName(permit, admin.hosts(), place.name)
  if (service !== undefined && service !== current?.service) refuseDatabase(needs, formatHost(place), service)

  const { add_deny: addDeny, remove_deny: removeDeny, ...replaced } = settings
  const change = {
    ...place,
    ...(service !== undefined && { service }),
    ...(redirect !== undefined && { redirect }),
    ...(project !== undefined && { project }),
    settings: await settingsOf(replaced, needs),
    ...(addDeny && { addDeny }),
    ...(removeDeny && { removeDeny }),
    by: principalLabel(caller),
    atMs: needs.clock.wallMs(),
  }
  requireSameProtection(caller, admin.hosts(), change)
  return change
}

/** Checks that the caller may remove a host. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
export function requireRemovable(
  { needs, admin, rights }: Omit<HostContext, 'permit'>,
  place: Pick<Host, 'name' | 'path'>,
): void {
  requireMayRoute(rights.caller, admin, place)
  requireWholeName(hostPermit(needs, rights), admin.hosts(), place.name)

  const current = admin.hosts().find((each) => formatHost(each) === formatHost(place))
  if (rights.isMember && current?.redirect !== undefined) requireOwnRedirect(needs, rights, admin.hosts(), current)
}

/**
 * A service account with deploy rights may route a host to a service, but may not lift restrictions set by a user.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
function requireUser(caller: Principal, host: string): void {
  if (caller.kind !== 'person' || caller.rights === undefined) return
  throw new RpcError('P2P_RPC_ACCESS_DENIED', `${caller.name} can deploy but cannot change the settings of ${host}`, {})
}
