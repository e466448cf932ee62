import { Readable } from 'node:stream'
import type { AuditTrail } from '../../base/logging/audit.ts'
import { P2PError, RpcError } from '../../base/errors.ts'
import { isNodeId, type Principal } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { traceparent } from '../../base/logging/traceparent.ts'
import type { RouteHandler, RouteRequest, RouteResponse } from '../../transport/index.ts'
import type { CallTarget, RpcEndpoint, RpcRequest } from '../../service/index.ts'
import type { Authenticator } from '../auth/authenticator.ts'
import { CredentialWatch } from '../server/credential-watch.ts'
import { recordRejectedToken } from '../server/rejected-tokens.ts'
import type { RequestGuard } from '../server/request-guard.ts'
import { coordinatorHeaders, hasElections } from '../server/coordinator-headers.ts'
import { problemResponse } from '../server/problem.ts'
import type { RouteCounters } from '../server/request-counts.ts'
import { VERSION_HEADERS } from '../server/security-headers.ts'
import { Cancellation, newSpanId } from '../../rpc/index.ts'
import { isSampledBy, parentSpanIdOf, traceIdOf } from '../server/trace.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { recordOf } from '../../base/json/parse-json.ts'

export interface RpcRouteNeeds {
  clock: Clock
  random: Random
  log: Logger
  gate: RequestGuard
  membership: Membership
  authenticator: Authenticator
  services: RpcEndpoint
  rightsOf: (caller: Principal) => Rights
  counts: RouteCounters
  /** If undefined, forged tokens are not audited. */
  audit?: AuditTrail
}

/** Header with the caller's timeout in milliseconds. Without it, the method's own timeout applies. */
export const TIMEOUT_HEADER = 'x-p2p-timeout-ms'

/** Maximum duration of a call over HTTP. */
export const CALL_TIMEOUT_MS_MAX = 600_000

/**
 * Handles `POST /rpc` without Fastify. Authentication, rate limits and roles are checked as for any other route, and the body is then passed
 * unchanged to the service runtime. A request that fails these checks gets problem details (RFC 9457). Any other request gets a JSON-RPC
 * response.
 */
export function createRpcRoute(needs: RpcRouteNeeds): RouteHandler {
  const { random, log, counts } = needs
  const watch = new CredentialWatch(needs)
  return async (request) => {
    const traceId = traceIdOf(request.headers, random)
    let response: RouteResponse
    try {
      response = await respond(needs, watch, request, traceId)
    } catch (error) {
      if (!(error instanceof P2PError)) log.error('POST /rpc failed', { trace_id: traceId, error })
      response = problemResponse(error, { path: request.path, traceId })
    }
    counts.add('POST /rpc', response.status)
    // A header that differs in every response defeats header compression, so the trace header is sent only to callers that sent `traceparent`.
    if (request.headers.traceparent === undefined) return response
    return {
      ...response,
      headers: {
        ...response.headers,
        traceparent: traceparent(traceId, newSpanId(random), isSampledBy(request.headers)),
      },
    }
  }
}

const NDJSON = 'application/x-ndjson'
/**
 * Headers sent with RPC responses. The rest of `SECURITY_HEADERS` is omitted, because those headers would cost a tenth of the CPU time per
 * response and are not needed here. An HTML form cannot send JSON, so a browser never renders this response.
 */
const HEADERS = { 'cache-control': 'no-store', 'x-content-type-options': 'nosniff', ...VERSION_HEADERS }
const NDJSON_HEADERS = { ...HEADERS, 'content-type': NDJSON }
const JSON_HEADERS = { ...HEADERS, 'content-type': 'application/json' }

async function respond(
  needs: RpcRouteNeeds,
  watch: CredentialWatch,
  request: RouteRequest,
  traceId: string,
): Promise<RouteResponse> {
  const { clock, gate, services } = needs
  const caller = await gate.admit('POST /rpc', request).catch((error: unknown) => {
    recordRejectedToken(needs.audit, error, { act: 'POST /rpc', from: request.connection.remoteAddress, traceId })
    throw error
  })
  requireJson(request.headers['content-type'])
  const bytes = await request.body()
  const call = new CallByHttp(request, caller, traceId, clock.nowMs())
  if (caller.kind === 'person' && (caller.projects ?? caller.isLimited))
    call.callerOf = memberCalls(needs.rightsOf(caller))
  const { status, body, lines } = await services.handleRpc(bytes, call)
  // A single coordinator omits the list, which would add to the cost of every call.
  const listed = caller.kind !== 'anonymous' && hasElections(needs.membership) && coordinatorHeaders(needs.membership)
  const withList = (headers: Record<string, string>) => (listed ? { ...headers, ...listed } : headers)
  if (lines) {
    const stream = Readable.from(lines)
    const end = (): void => {
      call.cancellation.cancel(new RpcError('P2P_AUTH_TOKEN_REVOKED', "The caller's access has been revoked"))
      // A destroyed stream would not close, and so would not close the connection, until its next item arrived.
      stream.destroy().emit('close')
    }
    stream.once(
      'close',
      watch.follow({ headers: request.headers, connection: request.connection, caller }, end, { outlivesToken: true }),
    )
    return { status, headers: withList(NDJSON_HEADERS), body: stream }
  }
  return body === undefined ? { status, headers: withList(HEADERS) } : { status, headers: withList(JSON_HEADERS), body }
}

/** Keeps a member or a limited token to the methods of their own services. Built-in methods show or change the whole cluster. */
function memberCalls(rights: Rights): NonNullable<RpcRequest['callerOf']> {
  rights.requireTarget('POST /rpc', '')
  return (method, params) => {
    const service = method === 'system/describe_service' ? recordOf(params).name : method.split('/')[0]
    const caller = typeof service === 'string' && rights.actingOn([service])
    if (caller) return caller
    throw rights.own().denial(`cannot call ${method}`)
  }
}

class CallByHttp implements RpcRequest {
  readonly caller: Principal
  readonly traceId: string
  readonly parentSpanId: string | undefined
  readonly isSampled: boolean | undefined
  readonly acceptsStream: boolean
  readonly deadlineMs: number
  readonly target: CallTarget
  callerOf: RpcRequest['callerOf']
  readonly #request: RouteRequest
  #cancellation: Cancellation | undefined

  /** @throws {RpcError} P2P_RPC_INVALID_REQUEST */
  constructor(request: RouteRequest, caller: Principal, traceId: string, nowMs: number) {
    const { headers, query } = request
    this.#request = request
    this.caller = caller
    this.traceId = traceId
    this.parentSpanId = parentSpanIdOf(headers)
    this.isSampled = isSampledBy(headers)
    this.acceptsStream = headers.accept?.includes(NDJSON) ?? false
    this.deadlineMs = nowMs + timeoutMsOf(headers[TIMEOUT_HEADER])
    this.target = targetOf(query.get('node'))
  }

  /** The cancellation object is created lazily, because a call that returns immediately never needs one. */
  get cancellation(): Cancellation {
    if (!this.#cancellation) {
      const cancellation = new Cancellation()
      this.#request.whenGone((reason) => cancellation.cancel(reason))
      this.#cancellation = cancellation
    }
    return this.#cancellation
  }
}

/**
 * Requires the JSON content type. Simpler types such as `text/plain` are rejected, because a web page can send those to another origin without
 * a CORS preflight request.
 */
function requireJson(contentType: string | undefined): void {
  if (contentType !== undefined && /^application\/json\s*(;|$)/i.test(contentType)) return
  throw new RpcError(
    'P2P_HTTP_MEDIA_TYPE_UNSUPPORTED',
    `Unsupported content type: expected application/json, got ${contentType ?? 'a body without content-type'}`,
  )
}

/** @throws {RpcError} P2P_RPC_INVALID_REQUEST */
export function timeoutMsOf(header: string | string[] | undefined): number {
  if (header === undefined) return CALL_TIMEOUT_MS_MAX
  const timeoutMs = Number(header)
  if (Number.isInteger(timeoutMs) && timeoutMs >= 1) return Math.min(timeoutMs, CALL_TIMEOUT_MS_MAX)
  throw new RpcError('P2P_RPC_INVALID_REQUEST', `${TIMEOUT_HEADER} must be a positive whole number of milliseconds`)
}

function targetOf(node: string | null): CallTarget {
  if (node === null) return undefined
  if (isNodeId(node)) return node
  throw new RpcError('P2P_RPC_INVALID_REQUEST', '?node= must be a node ID or one of coordinator, worker, local, remote')
}
