import type { Membership } from '../../base/cluster/member.ts'
import { P2PError, RpcError } from '../../base/errors.ts'
import { DATABASE_TITLES } from '../../base/services/databases.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Host, HostChange } from '../contract/gateway-admin.ts'
import { DASHBOARD } from '../dashboard-host.ts'
import { formatHost } from '../host-name.ts'
import { HostTable } from '../host-table.ts'
import type { ListedHost } from '../../deploy/contract/host-steps.ts'

/** The service name that refers to the dashboard. A deployed service with this name takes precedence. */
export const DASHBOARD_NAME = 'dashboard'

/** The services that a host could route to. */
export interface HostTargetNeeds {
  membership: Pick<Membership, 'members'>
  deployments?: Pick<Orchestrator, 'list'>
}

/** @throws {RpcError} P2P_DEPLOY_UNKNOWN_SERVICE if the service is neither deployed nor running on any node */
export function knownService(service: string, { deployments, membership }: HostTargetNeeds): string {
  if (deployments?.list([service]).some(({ deployment }) => deployment.service === service)) return service

  const known = new Set([
    ...(deployments?.list().map(({ deployment }) => deployment.service) ?? []),
    ...membership.members().flatMap(({ record }) => record.services.map(({ name }) => name)),
  ])
  if (known.has(service)) return service
  if (service === DASHBOARD_NAME) return DASHBOARD
  const suggestion = didYouMean(service, [...known])
  const hint = suggestion === undefined ? 'Deploy it first' : `Did you mean ${suggestion}?`
  throw new RpcError('P2P_DEPLOY_UNKNOWN_SERVICE', `Service ${service} not found. ${hint}`, { service })
}

/** Visitors would get 502, and their requests would reach the database's port. */
export function refuseDatabase({ deployments }: HostTargetNeeds, host: string, service: string): void {
  const database = deployments?.list([service])[0]?.deployment.database
  if (!database) return
  throw new P2PError(
    'P2P_GATEWAY_HOST_INVALID',
    `${host} cannot route to ${service}, because ${DATABASE_TITLES[database.kind]} does not serve HTTP. Choose the app's web service instead`,
  )
}

/**
 * Checks that the running instances of a service have the port that a host will use after a change. If no instance is
 * running, the port names are unknown, so any name is accepted.
 * @throws {RpcError} P2P_GATEWAY_HOST_INVALID
 */
export function requireKnownPort({ deployments }: HostTargetNeeds, hosts: readonly Host[], change: HostChange): void {
  const requestedPort = change.settings?.port
  const keepsTarget = change.service === undefined && requestedPort === undefined
  if (change.redirect !== undefined || keepsTarget) return

  const host = formatHost(change)
  const current = hosts.find((each) => formatHost(each) === host)
  const service = change.service ?? current?.service
  const port = requestedPort === undefined ? current?.port : requestedPort
  if (typeof port !== 'string' || service === undefined) return

  const { instances = [] } = deployments?.list([service]).find(({ deployment }) => deployment.service === service) ?? {}
  const running = instances.filter(({ state }) => state === 'running')
  const names = [...new Set(running.flatMap(({ ports = {} }) => Object.keys(ports)))]
  if (running.length === 0 || names.includes(port)) return

  const fix =
    names.length === 0
      ? `its manifest declares no ports. Use: p2p hosts set ${host} --service ${service} --no-port`
      : `its ports are ${names.join(', ')}. Use: p2p hosts set ${host} --service ${service} --port ${didYouMean(port, names) ?? 'NAME'}`
  throw new RpcError('P2P_GATEWAY_HOST_INVALID', `${service} has no port named "${port}": ${fix}`, { host })
}

/** Returns the route after a change, if the change may send the visitors of a project elsewhere. */
export function movedRoute(
  { deployments }: HostTargetNeeds,
  hosts: readonly Host[],
  change: HostChange,
): ListedHost | undefined {
  const holder = new HostTable(hosts).find(change.name, change.path)?.service
  if (holder === undefined || change.redirect !== undefined) return undefined
  if (deployments?.list([holder])[0]?.deployment.project === undefined) return undefined

  const { service = holder } = change
  const { port, stripPrefix, grpc } = change.settings ?? {}
  if (service === holder && port === undefined && stripPrefix === undefined) return undefined

  const route: ListedHost = { host: formatHost(change), service }
  if (port !== undefined) route.port = port ?? undefined
  if (stripPrefix !== undefined) route.stripPrefix = Boolean(stripPrefix)
  if (grpc !== undefined) route.grpc = Boolean(grpc)
  return route
}
