import type { UserRole } from '../base/cluster/identity.ts'
import type { GatewayPlan, Host } from './contract/gateway-admin.ts'
import { formatHost } from './host-name.ts'
import { mayBeBelow, readPath } from './path-readings.ts'
import { KEYS_PATH, LOGOUT_PATH, SIGNED_IN_PATH } from './sign-in-paths.ts'
import { encodePath, wildcardOf } from '../base/net/web-paths.ts'
import type { ClientRules } from '../base/net/client-rules.ts'

/** The conditions that a request must satisfy. They are collected from all hosts that cover the request's path. */
export interface AccessRules {
  pause: Host['pause']
  login: UserRole | undefined
  /** The client's address must match every one of these lists. */
  allowLists: (readonly string[])[]
  /** The password must match every hash. */
  passwordHashes: string[]
}

/** Client rules that apply to a request, and the host that has them. */
export interface AppliedClientRules extends ClientRules {
  host: Host
}

interface Route {
  host: Host
  /** The host's path as clients send it. */
  prefix: string
  segments: readonly string[]
}

/** The hosts that share a hostname. */
interface Site {
  /** Longest path first. A hostname without a route for `/` continues with the routes of the wildcard that matches it. */
  routes: readonly Route[]
  /** Routes with access rules, deepest first. A hostname without a route for `/` also inherits the rules of the wildcard host that matches it. */
  guarded: readonly Route[]
  /** The same for the routes with a rate limit or a deny list. Their pages are public, so they do not count as guarded. */
  limited: readonly Route[]
}

/** Matches requests to hosts. An exact hostname takes precedence over a wildcard, and the longest matching path wins. */
export class HostTable {
  readonly #sites = new Map<string, Site>()

  constructor(hosts: readonly Host[]) {
    const byName = Map.groupBy(hosts.map(routeOf), ({ host }) => host.name)
    for (const [name, routes] of byName) {
      const isOwnSite = name.startsWith('*') || routes.some(({ prefix }) => prefix === '/')
      const inherited = isOwnSite ? [] : (byName.get(wildcardOf(name)) ?? [])
      const deepestFirst = [...routes, ...inherited].sort((a, b) => b.segments.length - a.segments.length)
      this.#sites.set(name, {
        routes: [routes, inherited].flatMap((each) => each.toSorted((a, b) => b.prefix.length - a.prefix.length)),
        guarded: deepestFirst.filter(({ host }) => hasAccessRules(host)),
        limited: deepestFirst.filter(({ host }) => hasClientRules(host)),
      })
    }
  }

  /**
   * Finds the host that a request belongs to.
   * @param path request path, without the query
   */
  find(name: string, path: string): Host | undefined {
    const routes = this.#siteOf(name)?.routes
    const route = routes?.find((each) => isBelow(path, each.prefix) && !mayLeave(each, path))
    if (route) return route.host
    // The gateway serves these paths itself, even for a hostname without a root route.
    const isSignIn = [SIGNED_IN_PATH, LOGOUT_PATH, KEYS_PATH].includes(path) && this.loginOf(name) !== undefined
    return isSignIn ? routes?.[0]?.host : undefined
  }

  /** Returns the minimum role required for a hostname, or undefined if the hostname does not require sign-in. */
  loginOf(name: string): UserRole | undefined {
    return this.#siteOf(name)?.guarded.find(({ host }) => host.login !== undefined)?.host.login
  }

  /** Returns the hosts whose access rules apply to any path of a hostname. */
  guardsOf(name: string): Host[] {
    return this.#siteOf(name)?.guarded.map(({ host }) => host) ?? []
  }

  /** Returns the hosts whose access rules apply to all of a host's requests, nearest first. */
  covering({ name, path }: Host): Host[] {
    const reading = readPath(encodePath(path))
    const guarded = this.#siteOf(name)?.guarded ?? []
    return guarded.filter(({ segments }) => mayBeBelow(reading, segments)).map(({ host }) => host)
  }

  /** Whether a login, a password or an allow list keeps some visitors from a host. */
  isRestricted(host: Host): boolean {
    return this.covering(host).some(({ login, passwordHash, allow }) => (login ?? passwordHash ?? allow) !== undefined)
  }

  /**
   * Collects the access rules for a request path. Backends interpret paths differently, so a host's rules apply if any interpretation falls
   * under that host's path. A path's own password overrides the passwords of its parent paths, but only if the request is unambiguously for
   * that path.
   * @param name the requested hostname, whose own rules also apply if a wildcard serves the request
   * @param host the result of `find` for the path
   */
  rulesFor(name: string, host: Host, path: string): AccessRules {
    const rules: AccessRules = { pause: undefined, login: undefined, allowLists: [], passwordHashes: [] }
    const guarded = this.#siteOf(name)?.guarded ?? []
    if (guarded.length === 0) return rules
    const reading = readFor(guarded, host, path)
    let hasOwnPassword = false
    for (const route of guarded) {
      if (!mayBeBelow(reading, route.segments)) continue
      const { pause, login, allow, passwordHash } = route.host
      rules.pause ??= pause
      rules.login ??= login
      if (allow) rules.allowLists.push(allow)
      if (passwordHash === undefined || hasOwnPassword) continue
      rules.passwordHashes.push(passwordHash)
      hasOwnPassword = !reading.isAmbiguous && isBelow(path, route.prefix)
    }
    return rules
  }

  /** Collects the rate limits and deny lists for a request path, nearest first. The parameters are those of `rulesFor`. */
  clientRulesFor(name: string, host: Host, path: string): AppliedClientRules[] | undefined {
    const limited = this.#siteOf(name)?.limited
    if (!limited?.length) return undefined

    const reading = readFor(limited, host, path)
    const covering = limited.filter(({ segments }) => mayBeBelow(reading, segments)).map((route) => route.host)
    const rules: AppliedClientRules[] = []

    // A path that was added by hand must not be a way around the rules in its service's file.
    const listed = host.fileRules ? host : covering.find((each) => each.fileRules && each.service === host.service)
    if (listed?.fileRules) {
      const { deny, rateLimit } = listed.fileRules
      const isOverridden = (host.rateLimit ?? listed.rateLimit) !== undefined
      rules.push({ host: listed, deny, rateLimit: isOverridden ? undefined : rateLimit })
    }

    for (const each of covering) {
      const { deny, rateLimit } = each
      if (deny ?? rateLimit) rules.push({ host: each, deny, rateLimit })
    }
    return rules
  }

  #siteOf(name: string): Site | undefined {
    return this.#sites.get(name) ?? this.#sites.get(wildcardOf(name))
  }
}

/** Returns all hosts of a plan, without the placeholders that a leader of 3.20 adds. */
export function hostsOf({ hosts, guardedHosts = [], newerHosts = [], bucketHosts = [] }: GatewayPlan): Host[] {
  const all = [...hosts, ...guardedHosts, ...newerHosts, ...bucketHosts]
  return [...new Map(all.map((host) => [formatHost(host), host])).values()]
}

/** Strips the host's path from a request target: `/api/a?b` becomes `/a?b`, and `/api?b` becomes `/?b`. */
export function withoutPrefix({ path }: Host, target: string): string {
  const rest = target.slice(encodePath(path).length)
  return rest.startsWith('/') ? rest : `/${rest}`
}

function hasClientRules({ deny, rateLimit, fileRules }: Host): boolean {
  return (deny ?? rateLimit ?? fileRules) !== undefined
}

/** Interprets a request's path, unless even the deepest of the routes covers every path. */
function readFor(deepestFirst: readonly Route[], host: Host, path: string): ReturnType<typeof readPath> {
  const reading = readPath(deepestFirst[0]?.segments.length === 0 ? '/' : path)
  if (host.stripPrefix && readPath(withoutPrefix(host, path)).isAmbiguous) reading.isAmbiguous = true
  return reading
}

function routeOf(host: Host): Route {
  const prefix = encodePath(host.path)
  return { host, prefix, segments: readPath(prefix).segments ?? [] }
}

function hasAccessRules({ pause, login, allow, passwordHash }: Host): boolean {
  return (pause ?? login ?? allow ?? passwordHash) !== undefined
}

/** A host with a path publishes only that part of its service, so `/webhook/../admin` must not get through. One that strips its path publishes it all. */
function mayLeave({ host, prefix }: Route, path: string): boolean {
  return prefix !== '/' && !host.stripPrefix && readPath(path).mayGoUp
}

function isBelow(path: string, top: string): boolean {
  return top === '/' || path === top || path.startsWith(`${top}/`)
}
