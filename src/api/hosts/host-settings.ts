import type { z } from 'zod'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { RpcError } from '../../base/errors.ts'
import type { Host, HostChange } from '../../gateway/contract/gateway-admin.ts'
import { formatHost, hashPassword, type HostTable } from '../../gateway/index.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { HOST } from './schemas.ts'
import type { HOST_SETTINGS } from './requests.ts'

/** Converts settings to their stored form, where a disabled setting is absent. */
export async function settingsOf(
  provided: z.infer<typeof HOST_SETTINGS>,
  { random }: Pick<RouteNeeds, 'random'>,
): Promise<NonNullable<HostChange['settings']>> {
  const { timeout_ms: timeoutMs, body_bytes_max: bodyBytesMax, strip_prefix: stripPrefix, password, ...rest } = provided
  const passwordHash = typeof password === 'string' ? await hashPassword(password, random) : password
  const isOff = (value: unknown): boolean => value === false || (Array.isArray(value) && value.length === 0)
  return Object.fromEntries(
    Object.entries({ ...rest, timeoutMs, bodyBytesMax, stripPrefix, passwordHash })
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => [name, isOff(value) ? null : value]),
  )
}

/**
 * Returns the access rules that a host inherits from its parent hosts. If several parents have a password, only the closest parent's password
 * applies.
 */
export function inheritedRules(host: Host, table: HostTable): NonNullable<z.infer<typeof HOST>['inherits']> {
  const covering = table.covering(host)
  const withPassword = covering.find(({ passwordHash }) => passwordHash !== undefined)
  return covering.flatMap((parent) => {
    const from = formatHost(parent)
    if (from === formatHost(host)) return []
    const has = { login: parent.login, password: parent === withPassword, pause: parent.pause, allow: parent.allow }
    return (['login', 'password', 'pause', 'allow'] as const)
      .filter((rule) => has[rule])
      .map((rule) => ({ rule, from }))
  })
}

/**
 * Checks that the running instances of a deployed service have a port with the given name. If no instance is running, the port names are
 * unknown, so any name is accepted.
 * @throws {RpcError} P2P_GATEWAY_HOST_INVALID
 */
export function requireKnownPort(
  place: Pick<Host, 'name' | 'path'>,
  { service, port }: { service: string | undefined; port: string | null | undefined },
  { deployments }: Pick<RouteNeeds, 'deployments'>,
): void {
  if (typeof port !== 'string') return
  const { instances = [] } = deployments?.list().find(({ deployment }) => deployment.service === service) ?? {}
  const running = instances.filter(({ state }) => state === 'running')
  const names = [...new Set(running.flatMap(({ ports = {} }) => Object.keys(ports)))]
  if (running.length === 0 || names.includes(port)) return
  const host = formatHost(place)
  const fix =
    names.length === 0
      ? `its manifest declares no ports. Use: p2p hosts set ${host} --service ${service} --no-port`
      : `its ports are ${names.join(', ')}. Use: p2p hosts set ${host} --service ${service} --port ${didYouMean(port, names) ?? 'NAME'}`
  throw new RpcError('P2P_GATEWAY_HOST_INVALID', `${service} has no port named "${port}": ${fix}`, { host })
}
