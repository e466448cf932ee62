/* The page check: a node requests a service's pages as a visitor would. See docs/adr/0064-page-checks.md. */

export const PAGES_MAX = 24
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

/** What a node's plan says about the visitors of one service. */
export interface Site {
  service: string
  /** Some of its hostnames, which an HTTP health check sends. */
  hostnames: readonly string[]
  /** The hosts whose pages are checked. A leader before 3.13 omits them. */
  hosts?: readonly SiteHost[]
  /** The process generation that is being rolled out, which gets no visitors until its pages work. Absent in a rollback. */
  candidate?: number
  /** The status of each page that works in the previous version, for a node that does not run that version. */
  baseline?: Readonly<Record<string, number>>
  /** For a candidate without hosts: the proxy on the same node through which its visitors come. */
  proxy?: string
}

/** A site with the key `check` of its deployment. */
export interface CheckedSite extends Site {
  check?: false | readonly string[] | undefined
}

/** One request of the check. */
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
}

/** Lists the pages to request: each host's root, or the listed paths. A service without hosts is asked for those as `localhost`. */
export function pagesOf({ hosts, check }: Pick<CheckedSite, 'hosts' | 'check'>): Page[] {
  if (!hosts || check === false) return []
  const routes = (hosts.length === 0 && check ? [{ host: 'localhost' }] : hosts).map((each: SiteHost) => {
    const [, name = '', prefix = ''] = /^([^/]*)(.*)$/s.exec(each.host) ?? []
    return { ...each, hostname: name.replace(/^\*/, 'www'), prefix }
  })
  type Route = (typeof routes)[number]
  const isWithin = (path: string, { prefix }: Route): boolean =>
    `${path.replace(/\?.*/s, '')}/`.startsWith(`${prefix}/`)
  const pageOf = (route: Route, path: string): Page => {
    const { host, hostname, port, prefix, stripPrefix, hasLogin } = route
    const received = stripPrefix && isWithin(path, route) ? path.slice(prefix.length).replace(/^\/?/, '/') : path
    return { host, hostname, port, hasLogin, url: hostname + path, path: received, isListed: check !== undefined }
  }
  if (!check) return routes.map((route) => pageOf(route, route.prefix || '/'))
  return [...Map.groupBy(routes, ({ hostname }) => hostname).values()]
    .map((own) => own.sort((a, b) => b.prefix.length - a.prefix.length))
    .flatMap((own) => check.map((path) => pageOf(own.find((each) => isWithin(path, each)) ?? (own[0] as Route), path)))
    .slice(0, PAGES_MAX)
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
