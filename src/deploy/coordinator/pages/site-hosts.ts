import { wildcardOf } from '../../../base/net/web-paths.ts'
import { findRoute, ROUTES_MAX, type SiteHost, type SiteRoute, splitHost } from '../../../base/services/pages.ts'
import type { ListedHost } from '../../contract/host-steps.ts'
import type { DesiredState } from '../desired-state.ts'
import { hasEnded, stepsOf, type StoredOperation } from '../operations/operation.ts'

/** The page check, and a failing health check, try each of them. */
export const HOSTS_MAX = 8

/** Says which service answers what, for one arrangement of the cluster's hosts. */
export class SiteHosts {
  readonly #state: Pick<DesiredState, 'deployment'>
  readonly #byService: Map<string, ListedHost[]>
  /** A wildcard shares a group with the names that it matches, because those take requests from it. */
  readonly #groups: Map<string, (SiteRoute & Partial<ListedHost>)[]>
  readonly #wildcards: Set<string>
  readonly #byOwner: Map<string, string[]>

  /** @param redirects the hosts that a gateway answers itself */
  constructor(state: Pick<DesiredState, 'deployment'>, hosts: readonly ListedHost[], redirects: readonly string[]) {
    const all = [...hosts, ...redirects.map((host) => ({ host }))]
    const visited = hosts.filter(({ grpc }) => !grpc).sort((a, b) => wildcardsLast(a.host, b.host))
    this.#state = state
    this.#wildcards = new Set(all.map(({ host }) => splitHost(host).name).filter((name) => name.startsWith('*')))
    this.#groups = Map.groupBy(all, ({ host }) => this.#groupOf(host))
    this.#byService = Map.groupBy(visited, ({ service }) => service)
    this.#byOwner = Map.groupBy(this.#byService.keys(), (service) => this.#ownerOf(service))
  }

  /** Lists the services with hosts that belong to a project, or the service of that name if it has no project. */
  servicesOf(owner: string): readonly string[] {
    return this.#byOwner.get(owner) ?? []
  }

  /** Lists the hosts whose pages are checked. */
  hostsOf(service: string): SiteHost[] {
    // A preview has a login whether or not its app knows of one.
    const isPreview = this.#state.deployment(service)?.callsOnly
    return (this.#byService.get(service) ?? [])
      .filter(({ host }, index) => index === 0 || !host.startsWith('*'))
      .slice(0, HOSTS_MAX)
      .map(({ host, port, stripPrefix, login }) => ({
        host,
        port,
        stripPrefix,
        ...(login && !isPreview && { hasLogin: true }),
      }))
  }

  /** Lists where a visit may go. A hostname has all its routes or none, so that no path falls to the wrong service. */
  routesOf(service: string): SiteRoute[] {
    const services = new Set([service, ...this.servicesOf(this.#ownerOf(service))])
    const hosts = [...services].flatMap((each) => this.#byService.get(each)?.slice(0, ROUTES_MAX) ?? [])
    const routes = new Map<string, SiteRoute>()

    for (const name of new Set(hosts.map(({ host }) => splitHost(host).name))) {
      const group = this.#groups.get(this.#groupOf(name)) ?? []
      const added = name.startsWith('*') ? group : group.filter(({ host }) => splitHost(host).name === name)
      if (routes.size + added.length > ROUTES_MAX) continue
      for (const { host, port, stripPrefix, grpc, service: target = '' } of added)
        routes.set(host, services.has(target) && !grpc ? { host, port, stripPrefix, service: target } : { host })
    }
    return [...routes.values()]
  }

  /** Returns the route that gets a host's requests: its own, or that of a shorter path on the same hostname. */
  holderOf(host: string): ListedHost | undefined {
    const { name, prefix } = splitHost(host)
    const group = this.#groups.get(this.#groupOf(host)) ?? []
    const route = findRoute(group, name, prefix || '/')
    if (route?.service === undefined || route.grpc || splitHost(route.host).name !== name) return undefined
    return { ...route, service: route.service }
  }

  #groupOf(host: string): string {
    const { name } = splitHost(host)
    return this.#wildcards.has(wildcardOf(name)) ? wildcardOf(name) : name
  }

  #ownerOf(service: string): string {
    return this.#state.deployment(service)?.project ?? service
  }
}

/** Returns the hosts as they will be once these operations have succeeded. */
export function eventualHosts(routed: readonly ListedHost[], operations: readonly StoredOperation[]): ListedHost[] {
  const hosts = new Map(routed.map((each) => [each.host, each]))
  const pending = operations.flatMap((each) => stepsOf(each, 'route', 'unroute')).filter((step) => !hasEnded(step))
  for (const step of pending) {
    if (step.action === 'unroute') {
      hosts.delete(step.host)
      continue
    }
    const { host, service } = step.route
    hosts.set(host, { ...hosts.get(host), host, service })
  }
  return [...hosts.values()]
}

export function wildcardsLast(a: string, b: string): number {
  return Number(a.startsWith('*')) - Number(b.startsWith('*')) || (a < b ? -1 : 1)
}
