import { get, type IncomingMessage } from 'node:http'
import { firstOf, LOCALHOST } from '../../platform/os/index.ts'

/** Lowest HTTP status that counts as a failure. The body is ignored. */
const STATUS_BAD_MIN = 400
const STATUS_SERVER_ERROR_MIN = 500
const REDIRECTS_MAX = 5
/** Stands for the machine itself among the hostnames. */
const LOOPBACK = '127.0.0.1'

/**
 * Creates an HTTP health check that asks as a visitor would, with the headers that a gateway sends for HTTPS. An app may reject a hostname
 * that is routed to it, or serve its health page only locally, so the check then tries the other hostnames and finally the loopback address.
 * A server error for a real hostname is what visitors get, and the loopback address cannot make up for it.
 * @param hostnames returns the names that are routed to the service at present, which may be wildcards
 */
export function httpProbe(
  port: number,
  path: string,
  hostnames: () => readonly string[],
): (signal: AbortSignal) => Promise<void> {
  /** Is tried first, so that a healthy instance gets one request, and a change of hosts does not affect it. */
  let lastServed: string | undefined
  return async (signal) => {
    const names = hostnames()
    const failures: Error[] = []
    let serverError: Error | undefined
    for (const name of new Set([...(lastServed === undefined ? [] : [lastServed]), ...names, LOOPBACK])) {
      if (name === LOOPBACK && serverError) break
      const hostname = name.replace(/^\*/, 'www')
      try {
        const response = await request(port, hostname, path, signal)
        const status = response.statusCode ?? 0
        const failed =
          status >= STATUS_BAD_MIN
            ? { status, path }
            : name !== LOOPBACK && (await errorAfterRedirects(port, hostname, path, response, { names, signal }))
        if (!failed) {
          // A redirect may only say that the request was not a visitor's.
          lastServed = name === LOOPBACK && response.headers.location !== undefined ? undefined : name
          return
        }
        const shown = failed.path === path ? path : `${path}, redirected to ${failed.path},`
        const failure = new Error(
          `GET ${shown} returned status ${failed.status}${name === LOOPBACK ? '' : ` for ${hostname}`}`,
        )
        failures.push(failure)
        // The name for a wildcard is a guess.
        if (failed.status >= STATUS_SERVER_ERROR_MIN && name === hostname && name !== LOOPBACK) serverError ??= failure
      } catch (error) {
        // Some servers reject a hostname by closing the connection.
        if (signal.aborted || (error as NodeJS.ErrnoException).code === 'ECONNREFUSED') throw error
        failures.push(error as Error)
      }
    }
    throw serverError ?? failures[0]
  }
}

/** Follows redirects within the site. Only a server error counts, because a visitor has cookies, and may be served by another service. */
async function errorAfterRedirects(
  port: number,
  hostname: string,
  path: string,
  first: IncomingMessage,
  { names, signal }: { names: readonly string[]; signal: AbortSignal },
): Promise<{ status: number; path: string } | undefined> {
  let url = URL.parse(`https://${hostname}${path}`)
  let response: IncomingMessage | undefined = first
  const seen = new Set([`${url?.hostname}${url?.pathname}`])
  while (url && response?.headers.location !== undefined && seen.size <= REDIRECTS_MAX) {
    url = URL.parse(response.headers.location, url.href)
    if (!url || ![hostname, ...names].includes(url.hostname) || seen.has(url.hostname + url.pathname)) break
    seen.add(url.hostname + url.pathname)
    response = await request(port, url.hostname, url.pathname + url.search, signal).catch(() => undefined)
    const status = response?.statusCode ?? 0
    // The query may be confidential.
    if (status >= STATUS_SERVER_ERROR_MIN) return { status, path: url.pathname }
  }
  return undefined
}

/** Returns the headers that a gateway sends for a request over HTTPS. */
export function visitorHeaders(hostname: string): Record<string, string> {
  const host = hostname.includes(':') ? `[${hostname}]` : hostname
  return { host, 'x-forwarded-host': host, 'x-forwarded-proto': 'https', 'x-forwarded-for': LOOPBACK }
}

function request(port: number, hostname: string, path: string, signal: AbortSignal): Promise<IncomingMessage> {
  const visitor = hostname === LOOPBACK ? { host: `${LOOPBACK}:${port}` } : visitorHeaders(hostname)
  const headers = { ...visitor, 'user-agent': 'p2p-core health check' }
  return new Promise((resolve, reject) => {
    get({ ...LOCALHOST, port, path, headers, signal, agent: false }, (response) => resolve(response.resume())).on(
      'error',
      (error) => reject(signal.aborted ? signal.reason : firstOf(error)),
    )
  })
}
