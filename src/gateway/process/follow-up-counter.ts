import type { IncomingHttpHeaders } from 'node:http'
import { ALL_PAGES, FOLLOW_UP_MS, type RouteMisses } from '../contract/route-traffic.ts'
import { addFailedClient, clientNetwork } from '../failed-clients.ts'
import type { GatewayRequest } from './host-headers.ts'

/** Further views are not counted. What is counted is still a fair sample. */
const VIEWS_MAX = { host: 200, all: 5_000 }
const PAGES_MAX = 10

interface PageView {
  /** The hostname and the client, which is all that links a request to its page. */
  key: string
  route: string
  client: string
  atMs: number
  isFollowed: boolean
}

export interface CountedRequest {
  host: string
  route: string
  client: string
}

/** Counts the page views after which a browser's scripts request nothing, as happens when they fail. */
export class FollowUpCounter {
  /** By host, oldest first. */
  readonly #views = new Map<string, PageView[]>()
  readonly #latest = new Map<string, PageView>()
  #size = 0

  began({ route, client }: CountedRequest, { headers }: GatewayRequest): void {
    if (this.#size === 0 || !isFromScript(route, headers)) return

    const view = this.#latest.get(`${pageHostOf(headers)} ${client}`)
    if (view) view.isFollowed = true
  }

  ended({ host, route, client }: CountedRequest, request: GatewayRequest, status: number, nowMs: number): void {
    const { method, headers } = request
    if (method !== 'GET' || (status !== 200 && status !== 304) || !isPage(headers)) return

    const views = this.#views.get(host) ?? []
    if (views.length >= VIEWS_MAX.host || this.#size >= VIEWS_MAX.all) return

    const view = { key: `${ownHostOf(headers)} ${client}`, route, client, atMs: nowMs, isFollowed: false }
    views.push(view)
    this.#views.set(host, views)
    this.#latest.set(view.key, view)
    this.#size++
  }

  /** Returns and forgets the views whose time for a follow-up has passed. */
  take(nowMs: number): [host: string, pages: RouteMisses[]][] {
    return [...this.#views].flatMap(([host, views]): [string, RouteMisses[]][] => {
      const waiting = views.findIndex(({ atMs }) => nowMs - atMs < FOLLOW_UP_MS)
      const due = views.splice(0, waiting === -1 ? views.length : waiting)
      if (views.length === 0) this.#views.delete(host)

      this.#size -= due.length
      for (const view of due) if (this.#latest.get(view.key) === view) this.#latest.delete(view.key)
      if (due.length === 0) return []

      const pages = [...Map.groupBy(due, ({ route }) => route)].sort(([, a], [, b]) => b.length - a.length)
      const rows = pages.slice(0, PAGES_MAX).map(([route, ofPage]) => countsOf(route, ofPage))
      return [[host, [countsOf(ALL_PAGES, due), ...rows]]]
    })
  }
}

function countsOf(route: string, views: readonly PageView[]): RouteMisses {
  const unfollowed = views.filter(({ isFollowed }) => !isFollowed)
  const successes = views.length - unfollowed.length
  const counts: RouteMisses = { route, status: 200, isUnfollowed: true, count: unfollowed.length, successes }
  for (const network of unfollowed.flatMap(({ client }) => clientNetwork(client) ?? []))
    addFailedClient(counts, network, 1)
  return counts
}

function isPage({ accept = '' }: IncomingHttpHeaders): boolean {
  return accept.startsWith('text/html')
}

/** A page loads its scripts, styles and images even if it stays blank. */
function isFromScript(route: string, headers: IncomingHttpHeaders): boolean {
  const destination = headers['sec-fetch-dest']
  if (destination !== undefined) return destination === 'empty' || destination === 'websocket'

  // Browsers do not send that header over plain HTTP.
  return !route.includes('/*.') && !/^(text\/(html|css)|image\/)/.test(headers.accept ?? '')
}

/** A page may call an API on another hostname. */
function pageHostOf(headers: IncomingHttpHeaders): string | undefined {
  return (headers.origin ?? headers.referer)?.split('/', 3)[2] ?? ownHostOf(headers)
}

function ownHostOf(headers: IncomingHttpHeaders): string | undefined {
  return headers.host ?? headers[':authority']?.toString()
}
