import type { IncomingHttpHeaders } from 'node:http'
import { type MissKind, missKey, REDIRECTED, type RouteMisses } from '../contract/route-traffic.ts'
import { addFailedClient, clientNetwork } from '../failed-clients.ts'
import type { GatewayRequest } from './host-headers.ts'
import { pathPattern } from '../contract/path-pattern.ts'
import { routeOf } from './route-counter.ts'

/** Only this many of a host's misses are examined for one report, so that a flood costs next to nothing. */
const MISSES_MAX = 200
const ROUTES_MAX = { host: 50, all: 600 }
const TARGET_CHARACTERS_MAX = 255
const SCRIPT_NAME = /^[^?]*\/([\w.~-]{1,64}\.m?js)(?:\?|$)/
/** Scanners' guesses and the files of earlier versions share these patterns with paths that exist. */
const VAGUE_PATTERN = /^\/:id|\*/

/** Counts the misses between two reports. They have their own limits, so that they displace no route. */
export class MissCounter {
  readonly #hosts = new Map<string, { examined: number; routes: Map<string, RouteMisses> }>()
  #size = 0

  /** @param location of a redirect */
  add(host: string, request: GatewayRequest, status: number, client: string, location?: string): void {
    const counts = this.#hosts.get(host) ?? { examined: 0, routes: new Map<string, RouteMisses>() }
    this.#hosts.set(host, counts)
    if (++counts.examined > MISSES_MAX) return

    const miss = location === undefined ? describeMiss(request, status) : describeRedirect(request, location)
    if (!miss) return

    const key = missKey(miss)
    let misses = counts.routes.get(key)
    if (!misses) {
      if (counts.routes.size >= ROUTES_MAX.host || this.#size >= ROUTES_MAX.all) return
      misses = { ...miss, count: 0 }
      counts.routes.set(key, misses)
      this.#size++
    }

    misses.count++
    const network = clientNetwork(client)
    if (network) addFailedClient(misses, network, 1)
  }

  /** Returns and resets the counters. */
  take(): [host: string, misses: RouteMisses[]][] {
    const taken = [...this.#hosts].map(([host, { routes }]): [string, RouteMisses[]] => [host, [...routes.values()]])
    this.#hosts.clear()
    this.#size = 0
    return taken
  }
}

function describeMiss(request: GatewayRequest, status: number): MissKind | undefined {
  const { method = 'GET', url = '/', headers } = request
  const pattern = pathPattern(url)
  const route = `${method.slice(0, 16)} ${pattern}`
  if (status !== 404) return { route, status }

  const isResource = isResourceOfOwnPage(headers)
  const script = isResource && SCRIPT_NAME.exec(url)?.[1]
  if (script) return { route: route.replace(/\*\.m?js$/, script), status, resource: 'script' }

  if (VAGUE_PATTERN.test(pattern)) return undefined
  return isResource ? { route, status, resource: 'fetch' } : { route, status }
}

function describeRedirect(
  { method = 'GET', url = '/', headers }: GatewayRequest,
  location: string,
): MissKind | undefined {
  const own = URL.parse(`http://${String(headers.host ?? headers[':authority'])}${url}`)
  const next = own && URL.parse(location, own.href)
  if (!own || !next) return undefined

  const target = next.hostname === own.hostname ? pathPattern(next.pathname) : next.hostname || next.protocol
  return { route: routeOf(method, url), status: REDIRECTED, target: target.slice(0, TARGET_CHARACTERS_MAX) }
}

function isResourceOfOwnPage(headers: IncomingHttpHeaders): boolean {
  if (/^(text\/html|image\/)/.test(headers.accept ?? '')) return false
  if (headers['sec-fetch-site'] !== undefined) return headers['sec-fetch-site'] === 'same-origin'

  // Browsers do not send that header over plain HTTP.
  const referringHost = headers.referer?.split('/', 3)[2]
  return referringHost !== undefined && referringHost === (headers.host ?? headers[':authority'])
}
