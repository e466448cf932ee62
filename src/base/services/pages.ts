/* The page check: a node requests a service's pages as a visitor would. See docs/adr/0064-page-checks.md. */

import { encodePath, wildcardOf } from '../net/web-paths.ts'
import type { PageState, PageStates } from './page-state.ts'

export const PAGES_MAX = 24
export const ROUTES_MAX = 64
/** A page that takes longer before a rollback counts as broken, so the rollback does not wait for it. */
export const ROLLBACK_VISIT_MS = 2_000
export const PAGE_HINTS_MAX = 3

/** A host that routes to a service. */
export interface SiteHost {
  /** A hostname with an optional path. */
  host: string
  /** The name of the service's port, unless it is the web port. */
  port?: string | undefined
  stripPrefix?: boolean | undefined
  /** Set if visitors sign in at the gateway, which then sends headers that the check lacks. */
  hasLogin?: true | undefined
}

/** A host that a visit may come across. */
export interface SiteRoute extends SiteHost {
  /** Absent if it is not to be asked: it belongs to another project, speaks gRPC, or is a gateway's redirect. */
  service?: string | undefined
}

/** What a node's plan says about the visitors of one service. */
export interface Site {
  service: string
  /** Some of its hostnames, which an HTTP health check sends. */
  hostnames: readonly string[]
  /** The hosts whose pages are checked. */
  hosts?: readonly SiteHost[]
  /** The hosts of its project. Without them, a visit ends with its first request. */
  routes?: readonly SiteRoute[]
  /** The process generation that is being rolled out, which gets no visitors until its pages work. */
  candidate?: number
  isRollback?: boolean
  /** The services that change together with the candidate, and may not fit it yet. */
  changing?: readonly string[]
  /** The pages that work in the previous version, for a node that does not run that version. */
  states?: PageStates
  /** The hosts that the candidate takes from other services, and the pages that worked there. */
  takenOver?: { hosts: readonly string[]; states: PageStates }
  /** The pages that worked before the candidate's release command, and what to say if it has broken both versions. */
  migration?: { states: PageStates; advice: string }
  /** For a candidate without hosts: the proxy on the same node through which its visitors come. */
  proxy?: string
  /** The names of the ports to which hosts with a login, a password or an allow list route. See `WEB_PORT`. */
  guardedPorts?: readonly string[]
  /** The process generation that a deploy is rolling out. It is refused if one of `guardedPorts` is open. */
  portCandidate?: number
}

/** A site with the key `check` and the generation of its deployment. */
export interface CheckedSite extends Site {
  check?: false | readonly string[] | undefined
  generation?: number | undefined
}

/** Where a visit begins. */
export interface Page extends Pick<SiteHost, 'host' | 'port' | 'hasLogin'> {
  /** As a visitor would type it, without the scheme. */
  url: string
  hostname: string
  /** As the service receives it. */
  path: string
  /** Whether the user has listed the path, so that it is known to exist. */
  isListed: boolean
}

/** Worst first. */
export const PAGE_VERDICTS = ['fails', 'warning', 'works'] as const

export interface PageResult extends Pick<Page, 'url' | 'host'> {
  verdict: (typeof PAGE_VERDICTS)[number]
  /** Absent if there was no response. */
  status?: number | undefined
  /** What happened, as a clause whose subject is the URL. It includes the app's own error, with secrets masked. */
  text: string
}

/** An error that a service has logged, and the setting that would fix it. */
export interface LogHint {
  line: string
  advice: string
}

/** The result of the check on one node, or on all. */
export interface PageReport {
  results: readonly PageResult[]
  hints: readonly LogHint[]
}

/** A node's report for the instances of one process generation. */
export interface NodePageReport extends PageReport {
  generation: number
  /** Set until the first results are known. */
  isChecking?: true | undefined
  states?: PageStates | undefined
  /** How often the node has discarded its results to check again. */
  rechecks?: number | undefined
}

export interface CheckedPage {
  result: PageResult
  state: PageState
  /** Whether the page is broken in a way that it was not before. */
  isWorse: boolean
}

/** The leader's request to visit a running service. */
export interface VisitRequest {
  service: string
  pages: readonly Page[]
  routes: readonly SiteRoute[]
  /** If given, a page that is worse is visited again until the limit. */
  before?: PageStates | undefined
  limitMs: number
}

/** Lists the pages to visit: each host's root, or the listed paths. A service without hosts is asked for those as `localhost`. */
export function pagesOf({ hosts, check, routes = [] }: Pick<CheckedSite, 'hosts' | 'check' | 'routes'>): Page[] {
  if (!hosts || check === false) return []
  if (!check) return hosts.map((route) => pageOf(route, splitHost(route.host).prefix || '/', false))

  const pages: Page[] = []
  const all: readonly SiteHost[] = hosts.length > 0 ? hosts : [{ host: 'localhost' }]
  for (const [name, own] of Map.groupBy(all, ({ host }) => splitHost(host).name)) {
    for (const path of check) {
      const route = findRoute(own, name, path)
      const isAnsweredElsewhere = route && (findRoute(routes, name, path) ?? route).host !== route.host
      // A path outside the service's hosts is one that it has for itself, such as /health.
      if (!isAnsweredElsewhere) pages.push(pageOf(route ?? (own.sort(longestFirst)[0] as SiteHost), path, true))
    }
  }
  return pages.slice(0, PAGES_MAX)
}

function pageOf(route: SiteHost, path: string, isListed: boolean): Page {
  const { host, port, hasLogin } = route
  const hostname = splitHost(host).name.replace(/^\*/, 'www')
  return { host, hostname, port, hasLogin, url: hostname + path, path: receivedPath(route, path), isListed }
}

/** Two services on one hostname may list the same path, so the URL alone does not identify a page. */
export function pageKey({ host, url }: Pick<Page, 'host' | 'url'>): string {
  return `${host} ${url}`
}

export function statesOf(pages: readonly CheckedPage[]): PageStates {
  return Object.fromEntries(pages.map(({ result, state }) => [pageKey(result), state]))
}

/** The prefix is empty for a whole hostname. */
export function splitHost(host: string): { name: string; prefix: string } {
  const slashAt = host.indexOf('/')
  return slashAt === -1 ? { name: host, prefix: '' } : { name: host.slice(0, slashAt), prefix: host.slice(slashAt) }
}

/** Chooses as a gateway does: an exact hostname before a wildcard, and then the longest path. */
export function findRoute<Route extends SiteHost>(
  routes: readonly Route[],
  hostname: string,
  path: string,
): Route | undefined {
  const findOn = (name: string): Route | undefined =>
    routes.filter((route) => splitHost(route.host).name === name && isWithin(route, path)).sort(longestFirst)[0]
  return findOn(hostname) ?? findOn(wildcardOf(hostname))
}

/** Returns a path, with its query, as a gateway passes it on. */
export function receivedPath(route: SiteHost, path: string): string {
  if (!route.stripPrefix || !isWithin(route, path)) return path
  const prefix = encodePath(splitHost(route.host).prefix)
  return encodePath(path).slice(prefix.length).replace(/^\/?/, '/')
}

function isWithin({ host }: SiteHost, path: string): boolean {
  return encodePath(`${path.replace(/\?.*/s, '')}/`).startsWith(encodePath(`${splitHost(host).prefix}/`))
}

function longestFirst(a: SiteHost, b: SiteHost): number {
  return b.host.length - a.host.length
}

/** Says how to make a change that the check has refused. */
export function overrideAdvice(isRollback: boolean): string {
  if (isRollback) return 'To roll back anyway, run p2p rollback with --force'
  return 'If this is intended, list other pages under "check", or turn it off ("check: false" or --no-check). For maintenance, use p2p hosts pause'
}

/** Whether a response shows a working app. A login or a missing home page does; 400 is how frameworks reject a hostname. */
export function isWorking(status: number | undefined): status is number {
  return status !== undefined && status < 500 && status !== 400
}

/** Keeps the worst result of each page, and lists the worst pages first. */
export function mergePages(reports: readonly PageReport[]): PageReport | undefined {
  const ranked = reports
    .flatMap(({ results }) => results)
    .sort((a, b) => PAGE_VERDICTS.indexOf(a.verdict) - PAGE_VERDICTS.indexOf(b.verdict))
  const results = [...Map.groupBy(ranked, ({ url }) => url).values()].map(([worst]) => worst as PageResult)
  if (results.length === 0) return undefined
  // The nodes quote the same errors with different paths and times.
  return { results: results.slice(0, PAGES_MAX), hints: reports.find(({ hints }) => hints.length > 0)?.hints ?? [] }
}

/** Describes the first page that fails, if any. */
export function pageFailure(report: PageReport | undefined): string | undefined {
  const failed = report?.results.find(({ verdict }) => verdict === 'fails')
  return failed && `${failed.url} ${failed.text}`
}

/** Returns the advice for the error that a text quotes. Other errors in the log may have nothing to do with it. */
export function adviceFor(text: string, hints: readonly LogHint[]): string | undefined {
  // The same error has another time or process ID in each line.
  const essenceOf = (each: string): string => each.replace(/[^a-z]+/gi, '')
  // PHP ends different errors with the same file.
  const messageOf = (line: string): string => line.replace(/ in \S+\.php\b.*/, '').slice(0, 200)
  return hints.find(({ line }) => essenceOf(text).includes(essenceOf(messageOf(line)).slice(-30)))?.advice
}
