import type { ApiHost, ApiProject } from '../../../src/api/types.ts'
import type { ShownService } from './shown-service.ts'

/** A Compose file does not say which of its services are databases. */
const DATABASE_IMAGE =
  /(^|\/)(postgres(ql)?|postgis|pgvector|mysql|mariadb|redis|valkey|mongo(db)?|memcached)(:[^/]*|@.*)?$/

export const hostnameOf = (address: string): string => address.replace(/^https?:\/\//, '').replace(/[/?#].*/, '')

/** Returns the hosts that route to a project's services, including those added by hand. Its main address comes first. */
export function sitesOf({ services, hosts: listed }: ApiProject, hosts: readonly ApiHost[]): ApiHost[] {
  const rank = ({ host }: ApiHost): number =>
    (/[*/]/.test(host) ? listed.length + 1 : 0) + (listed.includes(host) ? listed.indexOf(host) : listed.length)
  return hosts.filter(({ service = '' }) => services.includes(service)).sort((a, b) => rank(a) - rank(b))
}

/** Returns the redirects from or to one of the sites' hostnames, and those that belong to the project. */
export function redirectsOf(sites: readonly ApiHost[], hosts: readonly ApiHost[], project?: string): ApiHost[] {
  const names = new Set(sites.map(({ host }) => hostnameOf(host)))
  return hosts.filter(
    ({ host, redirect, project: owner }) =>
      redirect !== undefined &&
      ((owner !== undefined && owner === project) || [host, redirect].some((each) => names.has(hostnameOf(each)))),
  )
}

export function isBucket({ status }: ShownService): boolean {
  return status?.deployment.bucket !== undefined
}

export function isDatabase({ status }: ShownService): boolean {
  if (status?.has_activity) return true
  return status?.deployment.database !== undefined || DATABASE_IMAGE.test(status?.container?.image ?? '')
}

/** Returns the services that a host may route to. `suggested` is empty unless one of them is clearly the web service. */
export function hostTargets(
  services: readonly ShownService[],
  hosts: readonly ApiHost[],
): { names: string[]; suggested: string } {
  const names = services.flatMap((each) =>
    each.origin === 'builtin' || each.status?.deployment.job || isDatabase(each) ? [] : each.name,
  )
  const routed = names.filter((name) => hosts.some(({ host, service }) => service === name && !host.includes('/')))
  const likely = routed.length > 0 ? routed : names
  const isOneProject = new Set(services.map(({ status }) => status?.deployment.project)).size === 1
  const [suggested = '', other] =
    likely.length > 1 && isOneProject ? likely.filter((name) => name.endsWith('-web')) : likely
  return { names, suggested: other === undefined ? suggested : '' }
}
