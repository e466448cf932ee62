import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { toHex } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isSampled, traceparent } from '../../base/logging/traceparent.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay } from '../../base/time.ts'
import { plainAddress } from '../../transport/index.ts'
import { AddressRanges } from '../address-ranges.ts'
import type { GatewayPlan, Host } from '../contract/gateway-admin.ts'
import { requestedName } from '../host-name.ts'
import { type AccessRules, type AppliedClientRules, HostTable, hostsOf, withoutPrefix } from '../host-table.ts'
import { isDashboard, isForMachines } from '../dashboard-host.ts'
import { httpsPortOf } from '../https-port.ts'
import { AccessCheck } from './access-check.ts'
import type { UserAdmission } from './admission.ts'
import { Affinity } from './affinity.ts'
import type { RetainedAssets } from './assets/retained-assets.ts'
import { respondWithPage, abortResponse, isGone, refusalText, type Response } from './response-page.ts'
import type { Compression } from './compression.ts'
import { handlesPreflight, type GatewayRequest, setHostHeaders, socketRefusal } from './host-headers.ts'
import { passRequest } from './pass-request.ts'
import { passSocket } from './pass-socket.ts'
import type { GatewayReadiness } from './readiness.ts'
import { failureOf, HTTPS_REQUIRED, NO_SITE, PASSWORD_REQUIRED } from './refusals.ts'
import { CHALLENGE_PATH } from '../tunnel/tunnel-protocol.ts'
import { targetOf } from '../tunnel/tunnel-target.ts'
import { behindCloudflare, type Client, clientOf, dashboardHeaders, instanceHeaders } from './request-headers.ts'
import type { Traffic } from './traffic.ts'
import type { Tunnels } from './tunnels.ts'
import { encodePath } from '../../base/net/web-paths.ts'
import { bucketRefusal } from './bucket-refusals.ts'
import { bucketRequest, isFromS3Client, setCorsHeaders } from './bucket-requests.ts'
import { ClientCheck, type ClientRefusal, isDenied } from './client-check.ts'

/** Readiness endpoint for upstream load balancers. It is served for any hostname. */
const READY_PATH = '/.well-known/p2p/ready'

/** How many open WebSockets are checked before other work gets its turn. */
const SOCKETS_PER_TURN = 250

/** A request's target, client and access rules. */
interface RoutedRequest {
  host: Host
  rules: AccessRules
  clientRules: AppliedClientRules[] | undefined
  /** The requested hostname, which differs from `host.name` for a wildcard host. */
  name: string
  client: Client
}

export interface GatewayProxyNeeds {
  tunnels: Tunnels
  traffic: Traffic
  admission: UserAdmission
  readiness: GatewayReadiness
  compression: Compression
  assets: RetainedAssets
  clock: Clock
  random: Random
  log: Logger
}

/** Combined size of a trace ID and a span ID. */
const TRACEPARENT_BYTES = 24

const TRACE_POOL_BYTES = TRACEPARENT_BYTES * 256

/** Generates `traceparent` headers (W3C Trace Context). Random bytes are fetched in bulk, because each fetch costs a system call. */
class TraceParents {
  readonly #random: Random
  #pool = ''
  #at = 0

  constructor(random: Random) {
    this.#random = random
  }

  next(ratio: number): string {
    if (this.#at === this.#pool.length) {
      this.#pool = toHex(this.#random.bytes(TRACE_POOL_BYTES))
      this.#at = 0
    }
    const spanAt = this.#at + 32
    const traceId = this.#pool.slice(this.#at, spanAt)
    this.#at += TRACEPARENT_BYTES * 2
    return traceparent(traceId, this.#pool.slice(spanAt, spanAt + 16), isSampled(traceId, ratio))
  }
}

/** The reverse proxy: routes each client request to the service of its host. */
export class Proxy {
  readonly #needs: GatewayProxyNeeds
  #hosts = new HostTable([])
  /** Whether each certificate is publicly trusted, by hostname. */
  #isPublic: ReadonlyMap<string, boolean> = new Map()
  /** HTTPS port suffix, such as `:8443`. Empty if the port is 443 or the gateway is behind a proxy. */
  #httpsSuffix = ''
  #thumbprint: string | undefined
  #trusted: Pick<AddressRanges, 'check'> = new AddressRanges([])
  #cloudflare = { ranges: new AddressRanges([]), names: new Set<string>() }
  readonly #access: AccessCheck
  readonly #clients: ClientCheck
  /** The handshakes of the open WebSockets. */
  readonly #sockets = new Map<Duplex, IncomingMessage>()
  #denyLists = '[]'
  readonly #traceParents: TraceParents
  #traceRatio = 1
  #isShuttingDown = false

  constructor(needs: GatewayProxyNeeds) {
    this.#needs = needs
    this.#access = new AccessCheck(needs)
    this.#clients = new ClientCheck(needs)
    this.#traceParents = new TraceParents(needs.random)
  }

  applyPlan(plan: GatewayPlan, traceRatio = 1): void {
    const { gateway, certificates, thumbprint } = plan
    const hosts = hostsOf(plan)
    this.#hosts = new HostTable(hosts)
    this.#needs.assets.applyHosts(hosts)
    this.#isPublic = new Map(certificates.map(({ name, isPublic = false }) => [name, isPublic]))
    this.#httpsSuffix = httpsPortOf(gateway)
    this.#thumbprint = thumbprint
    this.#traceRatio = traceRatio
    this.#cloudflare = {
      ranges: new AddressRanges(plan.cloudflare?.ranges ?? []),
      names: new Set(plan.cloudflare?.names),
    }
    const proxies = new AddressRanges(gateway.trustedProxies)
    const balancers = new AddressRanges(gateway.proxyProtocol ?? [])
    // A TCP load balancer passes on whatever headers the client wrote.
    this.#trusted = { check: (address) => proxies.check(address) && !balancers.check(address) }
    void this.#closeDeniedSockets(hosts)
  }

  /** A WebSocket sends no further request that could be refused. */
  async #closeDeniedSockets(hosts: readonly Host[]): Promise<void> {
    const denying = hosts.filter(({ deny, fileRules }) => deny ?? fileRules?.deny)
    const denyLists = JSON.stringify(denying.map(({ name, path, deny, fileRules }) => [name, path, deny, fileRules]))
    if (denyLists === this.#denyLists) return
    this.#denyLists = denyLists

    let checked = 0
    for (const [socket, request] of this.#sockets) {
      const routed = this.#route(request)
      if (routed?.clientRules && isDenied(routed.clientRules, routed.client.address)) socket.destroy()
      if (++checked % SOCKETS_PER_TURN === 0) await delay(this.#needs.clock, 0)
    }
  }

  /** Begins shutdown: the readiness endpoint starts failing, and clients are asked to reconnect for their next request. */
  beginShutdown(): void {
    this.#isShuttingDown = true
  }

  /** Handles an HTTP request. Never rejects. */
  async handleRequest(request: GatewayRequest, response: Response): Promise<void> {
    if (this.#isShuttingDown && request.httpVersionMajor === 1) response.setHeader('connection', 'close')
    if (request.url === READY_PATH) {
      const problem = this.#whyNotReady()
      response.statusCode = problem === undefined ? 200 : 503
      response.setHeader('content-type', 'text/plain')
      response.end(`${problem ?? 'ready'}\n`)
      return
    }
    const challenge = this.#challengeOf(request)
    if (challenge !== undefined) {
      response.setHeader('content-type', 'text/plain')
      response.end(challenge)
      return
    }
    const routed = this.#route(request)
    if (!routed || (isDashboard(routed.host) && isForMachines(request.url ?? ''))) {
      respondWithPage(response, NO_SITE)
      return
    }
    const { host, rules, name, client } = routed
    const { address } = client
    if (host.bucket) setCorsHeaders(host.bucket, request, response)
    setHostHeaders(response, host)
    const clientRefusal = this.#clientRefusal(routed, request)
    if (clientRefusal) {
      respondWithPage(response, clientRefusal)
      return
    }

    this.#needs.traffic.began(withPause(routed), request, response, address)
    const secured = keepsProtocol(routed, request) ? undefined : this.#securedAddress(routed)
    const accessRefusal =
      secured === undefined ? await this.#access.refusalOf(rules, { name, address }, request, response) : undefined
    const refusal = accessRefusal ?? (host.bucket && bucketRefusal(request))
    // Browsers send no password with a CORS preflight request, so the gateway responds itself instead of forwarding the request to the
    // service.
    const isBucketPreflight = host.bucket && !refusal && request.method === 'OPTIONS'
    if (isBucketPreflight || (refusal === PASSWORD_REQUIRED && handlesPreflight(host, request))) {
      response.statusCode = 204
      response.end()
      return
    }
    if (refusal) {
      respondWithPage(response, refusal)
      return
    }
    const target = secured ?? host.redirect
    const location =
      target === undefined ? withTrailingSlash(host, request) : redirectLocation(target, request.url ?? '/')
    if (location !== undefined) {
      // The trailing-slash redirect is temporary, because browsers would keep using a cached permanent redirect after --no-strip-prefix is
      // set.
      response.statusCode = target === undefined ? 307 : 308
      response.setHeader('location', location)
      response.setHeader('content-length', 0)
      response.end()
      return
    }
    try {
      const proxied = { host, request, response, ...this.#forInstance(routed, request, response) }
      await passRequest(this.#needs, host.bucket ? bucketRequest(host.bucket, proxied) : proxied)
    } catch (error) {
      if (isGone(response)) return
      this.#needs.traffic.failed(response, messageOf(error))
      if (response.headersSent) abortResponse(response)
      else respondWithPage(response, failureOf(error))
    }
  }

  /** Proxies a WebSocket once the instance has accepted it. Never rejects. */
  async upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on('error', () => {})
    const routed = this.#route(request)
    if (
      routed?.host.service === undefined ||
      routed.host.bucket ||
      request.headers.upgrade?.toLowerCase() !== 'websocket'
    ) {
      socket.end(refusalText(NO_SITE))
      return
    }
    const { host, rules, name, client } = routed
    const { address } = client
    const clientRefusal = this.#clientRefusal(routed, request)
    if (clientRefusal) {
      socket.end(refusalText(socketRefusal(clientRefusal, host)), () => socket.destroy())
      return
    }

    this.#sockets.set(socket, request)
    socket.once('close', () => this.#sockets.delete(socket))
    const { traffic } = this.#needs
    traffic.socketOpened(withPause(routed), request, socket, address)
    // Most WebSocket clients do not follow redirects, so redirect only to keep a password from being sent in clear text.
    const secured = rules.passwordHashes.length > 0 ? this.#securedAddress(routed) : undefined
    const refusal =
      secured === undefined
        ? await this.#access.refusalOf(rules, { name, address }, request, socket)
        : { ...HTTPS_REQUIRED, headers: { location: `${secured}${request.url}` } }
    if (refusal) {
      traffic.responded(socket, refusal.status)
      socket.end(refusalText(socketRefusal(refusal, host)))
      return
    }
    await passSocket(this.#needs, {
      service: targetOf(host),
      host,
      socket,
      head,
      ...this.#forInstance(routed, request, socket),
    })
  }

  /** Applies the deny lists and rate limits, and logs a refusal. */
  #clientRefusal({ host, clientRules, client }: RoutedRequest, request: GatewayRequest): ClientRefusal | undefined {
    const refusal = clientRules && this.#clients.refusalOf(clientRules, client.address)
    if (refusal) this.#needs.traffic.refused(host, request, client.address, refusal)
    return refusal
  }

  #whyNotReady(): string | undefined {
    if (this.#isShuttingDown) return 'this gateway is shutting down'
    return this.#needs.readiness.isReady() ? undefined : 'this gateway cannot reach an instance of any service'
  }

  /**
   * Returns the response to an ACME HTTP-01 challenge. It is safe to respond for any hostname, because the response is valid only for this
   * cluster's ACME account.
   */
  #challengeOf({ url = '' }: GatewayRequest): string | undefined {
    if (this.#thumbprint === undefined || !url.startsWith(CHALLENGE_PATH)) return undefined
    const token = url.slice(CHALLENGE_PATH.length)
    return /^[\w-]{1,128}$/.test(token) ? `${token}.${this.#thumbprint}` : undefined
  }

  /** Returns the HTTPS origin to redirect a plain HTTP request to, or undefined if no redirect is needed. */
  #securedAddress({ host, rules, name, client }: RoutedRequest): string | undefined {
    if (client.protocol === 'https') return undefined
    // Sign-in uses Secure cookies, which require HTTPS.
    const needsCookies = rules.login !== undefined || isDashboard(host)
    const isPlainRedirect = host.redirect !== undefined && rules.passwordHashes.length === 0
    // A hostname's own certificate is also served for the paths that it leaves to a wildcard.
    const isPublic = this.#isPublic.get(name) ?? this.#isPublic.get(host.name)
    const isSecured = needsCookies || (isPublic && !isPlainRedirect)
    return isSecured ? `https://${name}${this.#httpsSuffix}` : undefined
  }

  /** Whether the address belongs to a trusted upstream proxy. */
  isTrusted(address: string): boolean {
    return this.#trusted.check(address) || this.#cloudflare.ranges.check(address)
  }

  #clientOf(request: GatewayRequest, host: Host): Client {
    const { socket } = request
    const remoteAddress = plainAddress(socket.remoteAddress)
    const client = clientOf({ remoteAddress, isEncrypted: 'encrypted' in socket }, request.headers, this.#trusted)
    const { ranges, names } = this.#cloudflare
    return ranges.check(client.address) ? behindCloudflare(client, request.headers, names.has(host.name)) : client
  }

  #route(request: GatewayRequest): RoutedRequest | undefined {
    const { url = '' } = request
    // An absolute-form target (`GET http://other/`) could contradict the Host header.
    if (!url.startsWith('/') || hasTwoHosts(request)) return undefined
    const name = requestedName(authorityOf(request))
    if (name === undefined) return undefined
    const path = withoutQuery(url)
    const host = this.#hosts.find(name, path)
    if (!host) return undefined
    // Joining the paths with `/../` makes the result ambiguous, so the access rules of every path apply.
    const paths = [path, ...pathOverrides(request)].join('/../')
    const rules = this.#hosts.rulesFor(name, host, paths)
    const clientRules = this.#hosts.clientRulesFor(name, host, paths)
    return { host, rules, clientRules, name, client: this.#clientOf(request, host) }
  }

  /** Builds the request to send to the instance. */
  #forInstance(
    { host, client }: RoutedRequest,
    request: GatewayRequest,
    response: Response | Duplex,
  ): { path: string; headers: string[]; affinity: Affinity | undefined } {
    const { url = '/' } = request
    const traceParent = (): string => this.#traceParents.next(this.#traceRatio)
    const isPasswordOurs = this.#access.hasOurPassword(request)
    const headers = instanceHeaders(request.headers, authorityOf(request) ?? '', client, traceParent, isPasswordOurs)
    if (isDashboard(host)) headers.push(...dashboardHeaders(request.headers, client))
    if (host.path !== '/') headers.push('x-forwarded-prefix', encodePath(host.path))
    headers.push(...this.#needs.admission.headersOf(request))
    this.#needs.traffic.traced(response, headers)
    return {
      path: host.stripPrefix ? withoutPrefix(host, url) : url,
      headers,
      affinity: host.sticky ? new Affinity(host.service as string, request.headers, client) : undefined,
    }
  }
}

/** Returns the host, marked as paused if it inherits a pause from another host. This keeps maintenance pages from counting as failures. */
function withPause({ host, rules: { pause } }: RoutedRequest): Host {
  return pause ? { ...host, pause } : host
}

/** S3 clients follow no redirect, so an app with an HTTP endpoint would fail once its bucket's host gets a certificate. */
function keepsProtocol({ host, rules }: RoutedRequest, request: GatewayRequest): boolean {
  return host.bucket !== undefined && rules.login === undefined && isFromS3Client(request)
}

function withoutQuery(url: string): string {
  const queryAt = url.indexOf('?')
  return queryAt === -1 ? url : url.slice(0, queryAt)
}

/**
 * Returns a redirect target with a trailing slash (`/app/`) when a browser opens the bare path (`/app`) of a host that strips its prefix.
 * Without the slash, relative links would resolve outside the prefix.
 */
function withTrailingSlash(
  { stripPrefix, path }: Host,
  { method, url = '', headers }: GatewayRequest,
): string | undefined {
  if (!stripPrefix || method !== 'GET' || !headers.accept?.startsWith('text/html')) return undefined
  const prefix = encodePath(path)
  return withoutQuery(url) === prefix ? `${prefix}/${url.slice(prefix.length)}` : undefined
}

/** Returns any paths given in override headers. Some frameworks use such a header instead of the path in the request line. */
function pathOverrides({ headers, url }: GatewayRequest): string[] {
  const overrides: string[] = []
  for (const name in headers) {
    if (/^x.(?:original|rewrite).url$/.test(name) && headers[name] !== url)
      overrides.push(withoutQuery(String(headers[name])))
  }
  return overrides
}

function authorityOf({ headers }: GatewayRequest): string | undefined {
  return (headers[':authority'] as string | undefined) ?? headers.host
}

/** Whether the request has more than one Host header. Node.js uses the first and ignores the others, whereas an instance may use the last. */
function hasTwoHosts({ rawHeaders }: GatewayRequest): boolean {
  let count = 0
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at] as string
    if (name.length === 4 && name.toLowerCase() === 'host') count++
  }
  return count > 1
}

/** Returns the redirect location. If the target URL has no path, the request's path is appended. */
function redirectLocation(target: string, url: string): string {
  const address = new URL(target)
  return address.pathname === '/' && address.search === '' ? `${address.origin}${url}` : target
}
