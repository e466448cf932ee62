import { ASSETS_MAX, type BrokenAsset, type VisitedPage } from '../../../base/services/page-state.ts'
import { findRoute, isWorking, type Page, receivedPath, type SiteRoute } from '../../../base/services/pages.ts'
import type { Clock } from '../../../base/time.ts'
import { CookieJar } from './cookie-jar.ts'
import { type PageAsset, assetKey, assetProblem, findAssets, looksLikeHtml } from './page-assets.ts'
import type { PageRequest, PageResponse } from './request-page.ts'

const REDIRECTS_MAX = 5
const REDIRECTS: ReadonlySet<number | undefined> = new Set([301, 302, 303, 307, 308])
/** Gateways answer these paths themselves. */
const GATEWAY_PATHS = '/.well-known/p2p/'
const LOCAL_NAME = /^(localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])$/
/** What JavaScript, Java and Python put in an address in place of a variable that is not set. */
const UNSET_NAME = /^(undefined|null|none)$/

export interface VisitNeeds {
  clock: Clock
  /** Sends a request to an instance of a service. @returns undefined if that service cannot be asked */
  request(service: string, request: PageRequest): Promise<PageResponse | undefined>
}

export interface VisitOptions {
  /** The service that answers the page itself. */
  service: string
  routes: readonly SiteRoute[]
  /** The limit for the page with its redirects, for each asset, and for beginning all of those. */
  timeoutMs: number
  /** How many assets are requested at a time. */
  concurrency: number
}

export interface Visit extends VisitedPage {
  /** The last response for the page itself. */
  response: PageResponse
  /** Where that came from, if the page redirects. Like all addresses here, it lacks the query, which may be confidential. */
  redirectedTo?: string | undefined
  /** The target of a redirect that was not followed. */
  leavesTo?: string | undefined
  /** An asset on localhost. That is usually a development server, but may be a program on the visitor's computer. */
  localAsset?: string | undefined
  hasUncheckedAssets?: boolean
  isRateLimited?: boolean
}

/** The end of a chain of redirects. */
interface Arrival {
  url: URL
  response: PageResponse
  /** The target of a redirect that was not followed. */
  next?: URL
  isLoop?: boolean
}

type Target = Pick<PageRequest, 'hostname' | 'path' | 'port'> & { service: string }

/** Requests what a browser needs for its first view of a page. It runs no script, and asks only the services in `routes`. */
export function visitPage(needs: VisitNeeds, page: Page, options: VisitOptions): Promise<Visit> {
  return new PageVisit(needs, page, options).run()
}

class PageVisit {
  readonly #needs: VisitNeeds
  readonly #page: Page
  readonly #options: VisitOptions
  readonly #cookies = new CookieJar()
  #isRateLimited = false

  constructor(needs: VisitNeeds, page: Page, options: VisitOptions) {
    this.#needs = needs
    this.#page = page
    this.#options = options
  }

  async run(): Promise<Visit> {
    const { service } = this.#options
    const { hostname, url: address } = this.#page
    const host = hostname.includes(':') ? `[${hostname}]` : hostname
    const start = URL.parse(`https://${host}${address.slice(hostname.length)}`) ?? new URL('https://invalid')
    const arrived = await this.#follow(start, { ...this.#page, service }, 'page')
    const arrival: Arrival = arrived ?? { url: start, response: { error: `${service} is not running` } }

    const { url, response, next } = arrival
    const visit: Visit = {
      response,
      status: response.status,
      fault: this.#faultOf(arrival),
      redirectedTo: url.href === start.href ? undefined : this.#nameOf(url),
      leavesTo: next && this.#nameOf(next),
      brokenAssets: [],
      excusedAssets: [],
    }
    const assets = isDocument(response) ? await this.#loadAssets(arrival) : {}
    return { ...visit, ...assets, isRateLimited: this.#isRateLimited }
  }

  #faultOf({ response: { status, isEmpty, isPaused }, next, isLoop }: Arrival): Visit['fault'] {
    if (isPaused) return undefined
    if (!isWorking(status)) return 'error'
    if (isLoop) return 'loop'
    if (next && this.#isLocal(next)) return 'local'
    if (status === 404 || status === 410) return 'missing'
    return status === 200 && isEmpty ? 'empty' : undefined
  }

  /** @returns undefined if not even the first request could be sent */
  async #follow(start: URL, first: Target | undefined, kind: PageRequest['kind']): Promise<Arrival | undefined> {
    const { clock } = this.#needs
    const deadlineMs = clock.nowMs() + this.#options.timeoutMs
    const sent: { url: URL; cookie: string }[] = []
    let arrival: Arrival | undefined
    let url = start

    for (let target = first; target; target = this.#targetOf(url)) {
      const cookie = this.#cookies.headerFor(url)
      if (arrival && sent.length > REDIRECTS_MAX) return { ...arrival, isLoop: repeats(sent, url, cookie) }
      sent.push({ url, cookie })

      const timeoutMs = Math.max(1, deadlineMs - clock.nowMs())
      const response = await this.#needs.request(target.service, { ...target, kind, cookie, timeoutMs })
      if (!response) break
      if (response.status === 429) this.#isRateLimited = true
      await this.#cookies.store(url, response.cookies ?? [])

      const { status, location } = response
      const next = REDIRECTS.has(status) && location !== undefined ? URL.parse(location, url.href) : null
      if (!next) return { url, response }
      arrival = { url, response, next }
      url = next
    }
    return arrival
  }

  async #loadAssets({ url: page, response }: Arrival): Promise<Partial<Visit>> {
    const { clock } = this.#needs
    const { timeoutMs, concurrency } = this.#options
    let localAsset: string | undefined
    const found = await findAssets(response.body ?? '', page, (url) => {
      if (this.#isLocal(url)) localAsset ??= this.#nameOf(url)
      return this.#routeOf(url) !== undefined
    })

    const assets = found.slice(0, ASSETS_MAX)
    const outcomes = new Map<PageAsset, BrokenAsset | 'loads' | undefined>()
    const deadlineMs = clock.nowMs() + timeoutMs
    const queue = assets.values()
    const work = async (): Promise<void> => {
      for (const asset of queue) if (clock.nowMs() < deadlineMs) outcomes.set(asset, await this.#load(asset))
    }
    await Promise.all(Array.from({ length: concurrency }, work))

    return {
      localAsset,
      brokenAssets: assets.map((asset) => outcomes.get(asset)).filter((outcome) => typeof outcome === 'object'),
      excusedAssets: assets.filter((asset) => outcomes.get(asset) !== 'loads').map(assetKey),
      hasUncheckedAssets: outcomes.size < found.length,
    }
  }

  /** @returns undefined if it remains unknown whether the asset loads */
  async #load(asset: PageAsset): Promise<BrokenAsset | 'loads' | undefined> {
    const kind = asset.kind === 'stylesheet' ? 'stylesheet' : 'script'
    const arrival = await this.#follow(asset.url, this.#targetOf(asset.url), kind)
    if (!arrival || (arrival.next && !arrival.isLoop)) return undefined

    // These answers concern the check, not visitors: it asks quickly, and it has not signed in.
    const { status, isPaused } = arrival.response
    if (isPaused) return undefined
    if (status === 429 || (this.#page.hasLogin && (status === 401 || status === 403))) return undefined

    const problem = arrival.isLoop ? 'redirects in a loop' : assetProblem(asset, arrival.response)
    if (problem === undefined) return 'loads'
    return { key: assetKey(asset), text: `its ${kind} ${this.#nameOf(asset.url)} ${problem}` }
  }

  #routeOf({ protocol, port, hostname, pathname }: URL): SiteRoute | undefined {
    const isWeb = /^https?:$/.test(protocol) && port === '' && !pathname.startsWith(GATEWAY_PATHS)
    return isWeb ? findRoute(this.#options.routes, hostname, pathname) : undefined
  }

  #targetOf(url: URL): Target | undefined {
    const route = this.#routeOf(url)
    if (route?.service === undefined) return undefined

    const path = receivedPath(route, url.pathname + url.search)
    return { service: route.service, port: route.port, hostname: url.hostname, path }
  }

  #isLocal({ protocol, hostname, port }: URL): boolean {
    if (UNSET_NAME.test(hostname)) return true

    // The visitors of a local site do reach localhost.
    const own = this.#page.hostname
    if (LOCAL_NAME.test(own) || own.endsWith('.localhost')) return false

    // An app that does not know of the gateway builds addresses from the port that it thinks it has.
    const isInternalPort = hostname === own && protocol === 'http:' && port !== ''
    return LOCAL_NAME.test(hostname) || isInternalPort
  }

  #nameOf({ host, origin, pathname }: URL): string {
    return host === this.#page.hostname ? pathname : origin + pathname
  }
}

/** A sign-in may return to its page once with a new cookie. A loop may change its query or cookies in every round. */
function repeats(sent: readonly { url: URL; cookie: string }[], next: URL, nextCookie: string): boolean {
  const earlier = sent.filter(({ url }) => url.host === next.host && url.pathname === next.pathname)
  return earlier.length > 1 || earlier.some(({ url, cookie }) => url.search === next.search && cookie === nextCookie)
}

function isDocument({ status, contentType, body = '' }: PageResponse): boolean {
  return status === 200 && (contentType ? contentType === 'text/html' : looksLikeHtml(body))
}
