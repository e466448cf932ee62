import type { IncomingHttpHeaders } from 'node:http'
import { type IPVersion, isIP, isIPv6 } from 'node:net'
import { CLIENT_HEADER, plainAddress } from '../../transport/index.ts'
import { ownPath } from '../../base/net/web-paths.ts'

/** Hop-by-hop headers, which a proxy does not forward (RFC 9110 section 7.6.1). */
const HOP_BY_HOP = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  // Node.js has already handled `Expect: 100-continue`.
  'expect',
  // This header applies only to a single HTTP/2 connection.
  'http2-settings',
])
/**
 * Matches cookies that must not reach a service. These are the gateway's sign-in and sticky-session cookies, and the dashboard's session
 * cookie (which browsers also send to other ports of the same hostname).
 */
const OWN_COOKIES = /(?:^|;)\s*(?:p2p_session|__Host-p2p_\w+|p2p_sticky_\w+)=[^;]*/g
const TRACE_PARENT = /^00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/

/** Information about the sender of a request. */
export interface Client {
  /** The client's real address, even behind trusted proxies. */
  address: string
  protocol: 'http' | 'https'
  /** Addresses that the request passed through, for `X-Forwarded-For`. */
  forwardedFor: string
}

/** Identifies the client of a request. Forwarding headers are honoured only from trusted proxies. */
export function clientOf(
  { remoteAddress, isEncrypted }: { remoteAddress: string; isEncrypted: boolean },
  headers: IncomingHttpHeaders,
  trusted: { check(address: string, family: IPVersion): boolean },
): Client {
  const isTrusted = (address: string): boolean => trusted.check(address, isIPv6(address) ? 'ipv6' : 'ipv4')
  const own = { address: remoteAddress, protocol: isEncrypted ? 'https' : 'http', forwardedFor: remoteAddress } as const
  if (!isTrusted(remoteAddress)) return own
  const forwarded = String(headers['x-forwarded-for'] ?? '')
    .split(',')
    .map(bareAddress)
    .filter((address) => address !== '')
  const address = forwarded.findLast((each) => !isTrusted(each)) ?? forwarded[0] ?? remoteAddress
  // Each proxy in a chain may append the protocol that it received; the first entry is the client's.
  const first = String(headers['x-forwarded-proto'] ?? '')
    .split(',', 1)[0]
    ?.trim()
  const protocol = first ? (/^(?:https|wss)$/i.test(first) ? 'https' : 'http') : own.protocol
  // Entries before the client's address were supplied by the client and cannot be trusted.
  const known = forwarded.slice(Math.max(0, forwarded.lastIndexOf(address)))
  return { address, protocol, forwardedFor: [...known, remoteAddress].join(', ') }
}

/**
 * Identifies the visitor behind Cloudflare's proxy. `X-Forwarded-For` is not used, because any customer's Worker can write it.
 * @param isProxied whether the host is known to be behind the proxy. The protocol counts anyway, or turning the proxy on would cause a
 *   redirect loop until the leader has noticed
 */
export function behindCloudflare(proxy: Client, headers: IncomingHttpHeaders, isProxied: boolean): Client {
  const sent = headers['x-forwarded-proto']
  const protocol = sent === 'http' || sent === 'https' ? sent : proxy.protocol
  const address = String(headers['cf-connecting-ip'])
  if (!isProxied || isIP(address) === 0) return { ...proxy, protocol }
  // Apps that trust one proxy take the last entry, so Cloudflare's address is not appended.
  return { address, protocol, forwardedFor: address }
}

/** Strips the port and brackets that some proxies add to an `X-Forwarded-For` entry. */
export function bareAddress(entry: string): string {
  const text = entry.trim()
  const [, ipv6, ipv4] = /^(?:\[(.+)\](?::\d+)?|([\d.]+):\d+)$/.exec(text) ?? []
  return plainAddress(ipv6 ?? ipv4 ?? text)
}

/**
 * Builds the headers for the instance. Drops hop-by-hop headers, and any forwarding or `x-p2p-*` header that the client sent. Those are
 * matched in any spelling, because Python and PHP treat "_" in a name as "-".
 * @param traceParent generates a `traceparent` if the client sent none
 * @param isPasswordOurs whether `Authorization` holds the gateway's password, which the instance must not see
 */
export function instanceHeaders(
  headers: IncomingHttpHeaders,
  authority: string,
  client: Client,
  traceParent: () => string,
  isPasswordOurs = false,
): string[] {
  const named = new Set((headers.connection ?? '').toLowerCase().split(/\s*,\s*/))
  const passed: string[] = ['host', authority]
  for (const [name, value] of Object.entries(headers)) {
    if (value === undefined || name === 'host' || name === 'traceparent' || !isPassedOn(name) || named.has(name))
      continue
    if (name === 'authorization' && isPasswordOurs) continue
    if (name === 'cookie') {
      const cookies = String(value)
        .replace(OWN_COOKIES, '')
        .replace(/^;?\s*/, '')
      if (cookies !== '') passed.push(name, cookies)
    } else for (const each of Array.isArray(value) ? value : [value]) passed.push(name, each)
  }
  const trace = String(headers.traceparent ?? '')
  passed.push(
    'x-forwarded-for',
    client.forwardedFor,
    'x-forwarded-proto',
    client.protocol,
    'x-forwarded-host',
    authority,
    'traceparent',
    TRACE_PARENT.test(trace) ? trace : traceParent(),
  )

  // Tomcat ignores a port in X-Forwarded-Host, and would redirect to 443.
  const port = /:(\d+)$/.exec(authority)?.[1]
  if (port !== undefined) passed.push('x-forwarded-port', port)
  return passed
}

/** Returns the extra headers for the dashboard: its session cookie and the client's address. */
export function dashboardHeaders({ cookie }: IncomingHttpHeaders, { address }: Client): string[] {
  const session = /(?:^|;)\s*(p2p_session=[^;]*)/.exec(cookie ?? '')?.[1]
  return [CLIENT_HEADER, address, ...(session === undefined ? [] : ['cookie', session])]
}

/**
 * Builds the headers for the client from an instance's response headers.
 * @param port the instance's listening port; redirects to it on localhost are made relative, so that the browser stays on its host
 */
export function clientHeaders(sent: IncomingHttpHeaders, port?: string): [name: string, value: string | string[]][] {
  const passed: [string, string | string[]][] = []
  for (const name of Object.keys(sent)) {
    const value = sent[name]
    if (value === undefined || HOP_BY_HOP.has(name)) continue
    passed.push([name, name === 'location' && port !== undefined ? ownPath(String(value), port) : value])
  }
  return passed
}

function isPassedOn(name: string): boolean {
  // Some servers treat any punctuation in a header name as "-".
  const plain = name.replace(/[^a-z\d]/g, '-')
  return (
    !name.startsWith(':') &&
    !HOP_BY_HOP.has(plain) &&
    (plain !== 'content-length' || plain === name) &&
    !plain.startsWith('x-forwarded-') &&
    !plain.startsWith('x-p2p-') &&
    plain !== 'forwarded' &&
    plain !== 'x-real-ip'
  )
}
