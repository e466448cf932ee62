import type { ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { addDuration } from '../../base/duration-histogram.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { RESPONSE_BOUNDS_MS, type GatewayTraffic, type CurrentTraffic, noTraffic } from '../contract/host-traffic.ts'
import { CLIENT_LEFT, type RouteMisses } from '../contract/route-traffic.ts'
import { addFailedClient, clientNetwork } from '../failed-clients.ts'
import { formatHost } from '../host-name.ts'
import type { ClientRefusal } from './client-check.ts'
import { ClientCounter } from './client-counter.ts'
import { FollowUpCounter } from './follow-up-counter.ts'
import type { GatewayRequest } from './host-headers.ts'
import { MissCounter } from './miss-counter.ts'
import { closeEmitter, isGone, type Response } from './response-page.ts'
import type { RequestLog } from './request-log.ts'
import { RouteCounter, routeOf } from './route-counter.ts'
import { type ForwardedBody, WaitCounter } from './wait-counter.ts'
import type { InstanceSilence } from './silent-instances.ts'

/** The status that is logged if the gateway aborted the response. */
const ABORTED = 502

/** A client that leaves after waiting this long for a response has given up on it. */
const GIVE_UP_MS_MIN = 2_000
/** Long polls end that way too, so such requests count as failures only after this many in a row, with no response in between. */
const GIVE_UPS_TOLERATED = 2
/** A page is never a long poll, but a visitor may change their mind sooner than this. */
const PAGE_GIVE_UP_MS_MIN = 5_000

/** An in-flight request. */
interface TrackedRequest {
  host: string
  route: string
  /** Whether the host is deliberately serving a maintenance page, or the app has paused the route. */
  isPaused: boolean
  isBucket: boolean
  service: string | undefined
  client: string
  beganMs: number
  answeredMs?: number
  /** Set only for WebSockets. For other requests, the status is read from the response object. */
  status?: number
  sentBytes: number
  /** The request body, with the number of bytes forwarded so far. */
  body?: ForwardedBody
  nodeId?: NodeId
  silence?: InstanceSilence | undefined
  traceparent?: string | undefined
  failure?: string
  /** Why the gateway aborted the response. */
  cut?: string
  /** Where the response redirects. */
  location?: string | undefined
}

/** The destination of a response: an HTTP response object or a WebSocket's socket. */
type ResponseTarget = Response | Duplex

/** Counts and logs the requests of each host. */
export class Traffic {
  readonly waitTimes = new WaitCounter()
  readonly routes = new RouteCounter()
  readonly clients = new ClientCounter()
  readonly #misses = new MissCounter()
  /** They are common, and must not use up the limits of the other misses. */
  readonly #redirects = new MissCounter()
  readonly #followUps = new FollowUpCounter()
  readonly #clock: Clock
  readonly #log: RequestLog
  readonly #requests = new WeakMap<ResponseTarget, TrackedRequest>()
  readonly #hosts = new Map<string, CurrentTraffic>()
  /** Number of clients that have given up on each host since its last response. */
  readonly #giveUps = new Map<string, number>()

  constructor({ clock, log }: { clock: Clock; log: RequestLog }) {
    this.#clock = clock
    this.#log = log
  }

  /** Tracks a request until it completes. */
  began(host: Host, request: GatewayRequest, response: Response, client: string): void {
    const visit = this.#begin(host, request, response, client)
    if (!visit.isBucket) this.waitTimes.began(visit)
    this.#countSent(visit, response as ServerResponse)
    closeEmitter(response).on('close', () => {
      const hasResponse = visit.answeredMs !== undefined && visit.cut === undefined
      const status = hasResponse ? response.statusCode : CLIENT_LEFT
      visit.isPaused ||= isPausedByApp(visit, status, response)
      if (status >= 300 && status < 400) visit.location = response.getHeader('location')?.toString()
      this.waitTimes.ended(visit, status, visit.answeredMs ?? this.#clock.nowMs())
      this.#end(visit, request, { status, receivedBytes: visit.body?.bytes ?? 0 })
    })
  }

  /** Tracks a WebSocket until it closes. The handshake status is recorded separately by {@link responded}. */
  socketOpened(host: Host, request: GatewayRequest, socket: Duplex, client: string): void {
    const visit = this.#begin(host, request, socket, client)
    const { bytesRead, bytesWritten } = request.socket
    socket.once('close', () => {
      visit.sentBytes = request.socket.bytesWritten - bytesWritten
      const status = visit.status ?? (visit.failure === undefined ? CLIENT_LEFT : ABORTED)
      this.#end(visit, request, { status, receivedBytes: request.socket.bytesRead - bytesRead })
    })
  }

  /** Only logs the request. Counting a flood of quick refusals would hide the failures and delays of other clients. */
  refused(host: Host, request: GatewayRequest, client: string, { status, reason }: ClientRefusal): void {
    const { method = 'GET', url = '/', headers } = request
    const common = { host: formatHost(host), service: host.service, client, userAgent: headers['user-agent'] }
    this.#log.write({ ...common, method, url, status, reason, durationMs: 0, hasFailed: false, isRefused: true })
  }

  /** Records the request body that is being forwarded to an instance. */
  passesBody(response: ResponseTarget, body: ForwardedBody): void {
    const visit = this.#requests.get(response)
    if (visit) visit.body = body
  }

  /** Records that the request had to wait for an instance. */
  waits(response: ResponseTarget): void {
    const visit = this.#requests.get(response)
    if (visit) this.#of(visit.host).waits++
  }

  /**
   * Records the request's trace, even if no instance will get it.
   * @param headers alternating names and values, which end with the gateway's own
   */
  traced(response: ResponseTarget, headers: readonly string[]): void {
    const visit = this.#requests.get(response)
    if (visit) visit.traceparent = headers.findLast((_value, at) => at % 2 === 1 && headers[at - 1] === 'traceparent')
  }

  /** Records which node the request was sent to. */
  forwarded(response: ResponseTarget, nodeId: NodeId, silence?: InstanceSilence): void {
    const visit = this.#requests.get(response)
    if (!visit) return
    visit.nodeId = nodeId
    visit.silence = silence
  }

  /** Records the status of a WebSocket handshake. */
  responded(socket: Duplex, status: number): void {
    const visit = this.#requests.get(socket)
    if (!visit) return
    visit.status = status
    visit.answeredMs = this.#clock.nowMs()
  }

  /** Records that no instance responded, or that the response was truncated. */
  failed(response: ResponseTarget, reason: string): void {
    const visit = this.#requests.get(response)
    if (visit) visit.failure = reason
  }

  /** Records that the gateway aborted the response. */
  cut(response: Response, reason: string): void {
    const visit = this.#requests.get(response)
    if (visit) visit.cut = `response aborted: ${reason}`
  }

  /** Returns and resets the counters accumulated since the last call. */
  take(): GatewayTraffic['hosts'] {
    const taken = new Map(this.#hosts)
    this.#hosts.clear()
    for (const [host, { open }] of taken) if (open > 0) this.#hosts.set(host, { ...noTraffic(), open })
    return taken
  }

  /** Returns and resets the misses of each host. */
  takeMisses(): [host: string, misses: RouteMisses[]][] {
    return [...this.#misses.take(), ...this.#followUps.take(this.#clock.nowMs()), ...this.#redirects.take()]
  }

  #begin(host: Host, request: GatewayRequest, response: ResponseTarget, client: string): TrackedRequest {
    const visit = {
      host: formatHost(host),
      route: routeOf(request.method ?? 'GET', request.url ?? '/'),
      isPaused: host.pause !== undefined,
      isBucket: host.bucket !== undefined,
      service: host.service,
      client,
      beganMs: this.#clock.nowMs(),
      sentBytes: 0,
    }
    this.#requests.set(response, visit)
    this.#of(visit.host).open++
    this.#followUps.began(visit, request)
    return visit
  }

  #end(
    visit: TrackedRequest,
    request: GatewayRequest,
    { status, receivedBytes }: { status: number; receivedBytes: number },
  ): void {
    const { host, service, client, beganMs, answeredMs, sentBytes, nodeId, traceparent: header, failure } = visit
    const traffic = this.#of(host)
    const durationMs = (answeredMs ?? this.#clock.nowMs()) - beganMs
    // A failure with a status below 400 means a truncated response. A 4xx status is the client's fault.
    const isError = status >= 500 ? !isExpected(visit, status) : status < 400 && failure !== undefined
    const hasFailed =
      this.#isHanging(visit, request, durationMs) || isLostVisitor(visit, request, durationMs) || isError
    traffic.open--
    add(traffic.requests, Math.min(4, Math.max(0, Math.floor(status / 100) - 1)))
    const bucket = RESPONSE_BOUNDS_MS.findIndex((upToMs) => durationMs <= upToMs)
    add(traffic.durations, bucket)
    addDuration(traffic.fineDurations, durationMs)
    if (hasFailed) traffic.failures++
    traffic.durationMsTotal += durationMs
    traffic.receivedBytes += receivedBytes
    traffic.sentBytes += sentBytes
    const { method = 'GET', url = '/' } = request
    const route = this.routes.of(host, visit.route, status, service)
    route.requests++
    if (hasFailed) route.failures++
    else if (status >= 400 && status < 500) route.clientErrors++
    if (status < 400 && !hasFailed) route.successes++
    else if (isMiss(visit, status, durationMs)) this.#misses.add(host, request, status, client)
    if (nodeId !== undefined && !visit.isBucket) this.#compareLater(visit, request, status)
    // One client can overload an app, so timeouts and the gateway's refusals are attributed to nobody.
    const network = isError && (failure === undefined || status <= ABORTED) && clientNetwork(client)
    if (network) addFailedClient(route, network, 1)
    route.durationMsTotal += durationMs
    add(route.durations, bucket)
    addDuration((route.fineDurations ??= []), durationMs)
    if (nodeId !== undefined) this.clients.add(host, client, request, durationMs)
    const userAgent = request.headers['user-agent']
    const trace =
      header === undefined ? undefined : { header, isOfClient: header === request.headers.traceparent, beganMs }
    const common = { host, client, userAgent, service, nodeId, trace, reason: visit.cut ?? failure }
    if (!this.#log.write({ ...common, method, url, status, durationMs, hasFailed })) traffic.unlogged++
  }

  /** Counts the responses with a good status that a trial compares. */
  #compareLater(visit: TrackedRequest, request: GatewayRequest, status: number): void {
    const { host, client, location } = visit
    this.#followUps.ended(visit, request, status, this.#clock.nowMs())
    if (location !== undefined) this.#redirects.add(host, request, status, client, location)
  }

  /** Notes how a request ended. @returns whether its client is one of several in a row that gave up waiting */
  #isHanging({ host, answeredMs }: TrackedRequest, { method }: GatewayRequest, durationMs: number): boolean {
    if (answeredMs !== undefined) this.#giveUps.delete(host)
    // The time of any other method may have gone into a slow upload.
    if (answeredMs !== undefined || method !== 'GET' || durationMs < GIVE_UP_MS_MIN) return false
    const count = (this.#giveUps.get(host) ?? 0) + 1
    this.#giveUps.set(host, count)
    return count > GIVE_UPS_TOLERATED
  }

  #of(host: string): CurrentTraffic {
    let traffic = this.#hosts.get(host)
    if (!traffic) this.#hosts.set(host, (traffic = { ...noTraffic(), open: 0 }))
    return traffic
  }

  /** Records the time to first byte and counts bytes as they are written, because an HTTP/2 stream has no byte counter. */
  #countSent(visit: TrackedRequest, response: ServerResponse): void {
    const write = response.write.bind(response) as (...provided: unknown[]) => boolean
    const end = response.end.bind(response) as (...provided: unknown[]) => ServerResponse
    const count = (chunk: unknown): void => {
      if (isGone(response)) return
      visit.answeredMs ??= this.#clock.nowMs()
      if (typeof chunk === 'string' || chunk instanceof Uint8Array) visit.sentBytes += Buffer.byteLength(chunk)
    }
    response.write = (...provided: unknown[]) => {
      count(provided[0])
      return write(...provided)
    }
    const flushHeaders = response.flushHeaders.bind(response)
    response.flushHeaders = () => {
      count(undefined)
      flushHeaders()
    }
    // Over HTTP/2, `end` calls `write` for its last bytes.
    const isCounted = 'stream' in response
    response.end = (...provided: unknown[]) => {
      count(isCounted ? undefined : provided[0])
      return end(...provided)
    }
  }
}

/** Whether the client gave up on a request that cannot be a long poll: one for a page, or to an instance that responds to nothing. */
function isLostVisitor({ answeredMs, silence }: TrackedRequest, request: GatewayRequest, durationMs: number): boolean {
  if (answeredMs !== undefined) return false
  if (silence?.isConfirmed) return durationMs >= GIVE_UP_MS_MIN

  return (
    durationMs >= PAGE_GIVE_UP_MS_MIN &&
    request.method === 'GET' &&
    (request.headers.accept ?? '').startsWith('text/html')
  )
}

/** The gateway's own 503 has that header too, but it comes with a failure, or from no node. */
function isPausedByApp({ nodeId, failure }: TrackedRequest, status: number, response: Response): boolean {
  return status === 503 && nodeId !== undefined && failure === undefined && response.hasHeader('retry-after')
}

/** A bucket responds with 501 to the parts of S3 that it lacks, such as ACLs. */
function isExpected({ isPaused, isBucket }: TrackedRequest, status: number): boolean {
  return isPaused || (isBucket && status === 501)
}

function isMiss({ answeredMs, nodeId, isBucket }: TrackedRequest, status: number, durationMs: number): boolean {
  // The gateway's own refusals say nothing about the app, and neither do expired links and deleted objects.
  if (nodeId === undefined || isBucket) return false
  if (status === CLIENT_LEFT) return answeredMs === undefined && durationMs >= GIVE_UP_MS_MIN
  return status >= 400 && status < 500 && status !== 429
}

function add(counts: number[], index: number): void {
  counts[index] = (counts[index] ?? 0) + 1
}
