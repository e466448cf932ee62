/* Finds the logins, passwords and allow lists that a deploy would lose, because they belong to a host and not to its service. */
import { includesRole, type UserRole } from '../../base/cluster/identity.ts'
import type { HostRoute } from '../../deploy/contract/host-steps.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { formatHost, parseHost } from '../host-name.ts'
import { HostTable } from '../host-table.ts'

/** A change of hosts that is planned. */
export interface HostsChange {
  hosts: readonly Host[]
  routes: readonly HostRoute[]
  removed?: readonly string[]
  /** Set if `--host` names the hosts, so that the advice names flags instead of keys. */
  isFromFlags?: boolean
  /** Returns the services that served the pages of a service so far. By default, that is only the service itself. */
  formerServices?: (service: string) => readonly string[]
  /** Returns the service of production that a service of an environment is a variant of. */
  originalOf?: (service: string) => string | undefined
}

export interface LostRules {
  service: string
  message: string
  /** Set if the route has `login: none`, which says that it is meant to be public. */
  isIntended: boolean
}

/** The rules of `guard` that do not apply at `place`. */
interface Gap {
  guard: Host
  place: Host
  login: UserRole | undefined
  lacksPassword: boolean
  lacksAllowList: boolean
}

interface Tables {
  before: HostTable
  after: HostTable
}

/** Reports each host that would serve a service with less protection than every host that serves it now. */
export function lostRules(change: HostsChange): LostRules[] {
  const { hosts, routes, removed = [], formerServices = (service) => [service], originalOf } = change
  const next = hostsAfter(change)
  const tables = { before: new HostTable(hosts), after: new HostTable(next) }

  return next.flatMap((host): LostRules | [] => {
    const { service } = host
    if (service === undefined) return []

    const shown = formatHost(host)
    const current = hosts.find((each) => formatHost(each) === shown)
    const isNew = current?.service !== service
    const losesGuard = tables.before.guardsOf(host.name).some((guard) => removed.includes(formatHost(guard)))
    if (!isNew && !losesGuard) return []

    const hostsOf = (services: readonly (string | undefined)[]): Host[] =>
      hosts.filter((each) => each.service !== undefined && services.includes(each.service) && each.port === host.port)
    const own = hostsOf(formerServices(service))
    const isVariant = own.length === 0
    const candidates = isVariant ? hostsOf([originalOf?.(service)]) : own
    // A host that serves only some of the pages says nothing about the others.
    const complete = candidates.filter((source) => servesPagesOf(source, host))
    const sources = complete.length > 0 ? complete : candidates
    const { login } = routes.findLast((route) => route.host === shown) ?? {}
    // An environment has other visitors than production, so any login will do.
    if (isVariant && (login !== undefined || tables.after.isRestricted(host))) return []

    const gapsBySource = sources.map((source) => gapsOf(tables, source, host, Boolean(login)))
    const [gap] = gapsBySource[isNew ? 0 : sources.indexOf(current)] ?? []
    if (!gap || gapsBySource.some((gaps) => gaps.length === 0)) return []

    const problem = `${shown} would serve ${service} without the ${rulesText(gap)} of ${formatHost(gap.guard)}`
    if (!isNew) {
      const guard = formatHost(gap.guard)
      const choice = `To keep it protected, list ${guard} among the hosts. To make it public, run: p2p hosts remove ${guard}`
      return { service, message: `${problem}, which this deploy removes. ${choice}`, isIntended: false }
    }
    if (login === null) return { service, message: `${problem}, because it has "login: none"`, isIntended: true }
    const fix = isVariant ? 'To protect it, add "login: viewer" in this environment' : fixFor(gap, change, service)
    const wayOut = `To make it public, use ${loginSetting('none', change)}`
    return { service, message: `${problem}. ${fix}. ${wayOut}`, isIntended: false }
  })
}

/** Names the access rules that a host has itself, such as "password and allow list". Empty if it has none. */
export function accessRulesText({ login, passwordHash, allow }: Host): string {
  return rulesText({ login, lacksPassword: passwordHash !== undefined, lacksAllowList: allow !== undefined })
}

function hostsAfter({ hosts, routes, removed = [] }: HostsChange): Host[] {
  const next = new Map(hosts.map((host) => [formatHost(host), host]))

  for (const { host, service, login, stripPrefix } of routes) {
    const changed: Host = { ...parseHost(host), by: '', atMs: 0, ...next.get(host), service }
    if (login === null) delete changed.login
    if (login) changed.login = login
    if (stripPrefix !== undefined) changed.stripPrefix = stripPrefix
    next.set(host, changed)
  }

  for (const host of removed) next.delete(host)
  return [...next.values()]
}

/**
 * Compares the rules of the pages that `source` serves with those that the same pages get at `target`.
 * @param hasChosenLogin whether the deploy names the target's login, which may then admit more roles
 */
function gapsOf({ before, after }: Tables, source: Host, target: Host, hasChosenLogin: boolean): Gap[] {
  const covering = before.covering(source)
  const hadLogin = covering.some(({ login }) => login !== undefined)
  const ofPaths = before.guardsOf(source.name).filter((guard) => guard.service === source.service)

  return [...new Set([...covering, ...ofPaths])].flatMap((guard): Gap | [] => {
    const path = covering.includes(guard) ? target.path : pathAt(target, guard)
    if (path === undefined) return []

    const place = { ...target, path }
    const rules = after.covering(place)
    const role = rules.find((rule) => rule.login !== undefined)?.login
    // A new login takes the place of a password or an allow list.
    if (role !== undefined && !hadLogin) return []

    const keepsLogin = role !== undefined && (hasChosenLogin || includesRole(role, guard.login ?? role))
    const gap = {
      guard,
      place,
      login: keepsLogin ? undefined : guard.login,
      lacksPassword: guard.passwordHash !== undefined && rules.every((rule) => rule.passwordHash === undefined),
      lacksAllowList: guard.allow !== undefined && rules.every((rule) => rule.allow === undefined),
    }
    return rulesText(gap) === '' ? [] : gap
  })
}

function servesPagesOf(source: Host, target: Host): boolean {
  if (source.path === '/' || source.stripPrefix) return true
  return !target.stripPrefix && `${target.path}/`.startsWith(`${source.path}/`)
}

/** Returns the path at which `target` serves the pages of `guard`, or undefined if it serves none of them. */
function pathAt(target: Host, guard: Host): string | undefined {
  const pages = guard.stripPrefix ? '' : guard.path.replace(/^\/$/, '')
  const prefix = target.path.replace(/^\/$/, '')

  if (target.stripPrefix) return prefix + pages || '/'
  if (`${prefix}/`.startsWith(`${pages}/`)) return target.path
  return pages.startsWith(`${prefix}/`) ? pages : undefined
}

function rulesText({ login, lacksPassword, lacksAllowList }: Omit<Gap, 'guard' | 'place'>): string {
  return [login && 'login', lacksPassword && 'password', lacksAllowList && 'allow list'].filter(Boolean).join(' and ')
}

function loginSetting(login: string, { isFromFlags }: HostsChange): string {
  return isFromFlags ? `--login ${login}` : `"login: ${login}"`
}

function fixFor(gap: Gap, change: HostsChange, service: string): string {
  const { guard, place, login, lacksPassword, lacksAllowList } = gap
  if (login && !lacksPassword && !lacksAllowList) return `To protect it, add ${loginSetting(login, change)}`

  // A service that is being renamed does not exist yet.
  const target = change.hosts.some((host) => host.service === service) ? service : (guard.service ?? service)
  const flags = [
    ...(login && place.path === '/' ? [`--login ${login}`] : []),
    ...(lacksPassword ? ['--password'] : []),
    ...(lacksAllowList ? (guard.allow ?? []).map((range) => `--allow ${range}`) : []),
  ]
  const command = [`p2p hosts set ${formatHost(place)} --service ${target}`, ...flags].join(' ')
  return `To protect it, first run "${command}"${change.isFromFlags ? '' : `, and list ${formatHost(place)} among the hosts`}`
}
