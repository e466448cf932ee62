import { finished, Readable } from 'node:stream'
import fastify, {
  type FastifyBaseLogger,
  type FastifyInstance,
  type FastifyReply,
  type FastifyRequest,
  type RawReplyDefaultExpression,
  type RawRequestDefaultExpression,
  type RawServerDefault,
} from 'fastify'
import { distance } from 'fastest-levenshtein'
import { serializerCompiler, validatorCompiler, type ZodTypeProvider } from 'fastify-type-provider-zod'
import { assert } from '../../base/assert.ts'
import type { AuditAction, AuditOutcome, AuditSubject, AuditTrail } from '../../base/logging/audit.ts'
import { codeOf, messageOf, P2PError, RpcError } from '../../base/errors.ts'
import { lostInteger } from '../../base/json/exact-number.ts'
import { ANONYMOUS, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import { ACCESS, accessRoleOf, type RouteKey } from '../../access/rights/access-table.ts'
import { isAudited, isAuditedOpenRoute, subjectOf } from '../auth/audited.ts'
import type { RecordAction } from '../../access/tokens/record-action.ts'
import { forbiddenKeyIn, isTooDeep, RPC_LIMITS } from '../../rpc/index.ts'
import { CredentialWatch } from './credential-watch.ts'
import { addLeaderlessDetails } from './leaderless-details.ts'
import { recordRejectedToken } from './rejected-tokens.ts'
import { pathOf, toProblem } from './fastify-problem.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { type ProblemResponse, problemHeaders } from './problem.ts'
import { coordinatorHeaders } from './coordinator-headers.ts'
import { SECURITY_HEADERS, VERSION_HEADERS } from './security-headers.ts'
import { traceIdOf } from './trace.ts'
import { Rights } from '../../access/rights/rights.ts'

declare module 'fastify' {
  interface FastifyRequest {
    /** The authenticated caller. Set before the route handler runs. */
    caller: Principal
    /** What the caller may view and change. Set with `caller`. */
    rights: Rights
    /** Records the action's outcome in the audit log. Undefined for routes that are not audited. */
    endAct: ((outcome: AuditOutcome, detail: string, subject: AuditSubject) => unknown) | undefined
    /** What an audited request says that it concerns. */
    actSubject: AuditSubject | undefined
    /** The node on which the action runs, if its handler chooses that. */
    actNode: string | undefined
    /** Audits an action on a public route. Call it once the user is known and before the action takes effect. */
    recordAct: RecordAction
    /** Why an action on a public route failed, if the status code does not show it. */
    actFailure: string | undefined
    /** What the action applies to, if the path does not show it. This goes into the audit log, so it must never be a secret. */
    actNote: string | undefined
  }
}

/** Fastify with Zod schemas. */
export type App = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  FastifyBaseLogger,
  ZodTypeProvider
>

/**
 * Without these compilers, Fastify would load its default schema compilers. The default ones need twenty packages that are not included in the
 * build.
 */
export const ZOD_COMPILERS = {
  // Fastify's types assume its default compilers.
  compilersFactory: {
    buildValidator: () => validatorCompiler as never,
    buildSerializer: () => serializerCompiler as never,
  },
}

/** Body limit for public routes. The largest valid body is a 16 KiB certificate request. */
const OPEN_BODY_BYTES_MAX = 64 * 1024

interface TableRoute {
  key: RouteKey
  method: string
  path: string
  pattern: RegExp
}

const ROUTES: readonly TableRoute[] = (Object.keys(ACCESS) as RouteKey[]).map((key) => {
  const [method, path] = key.split(' ') as [string, string]
  return { key, method, path, pattern: new RegExp(`^${path.replaceAll('.', '\\.').replace(/\{\w+\}/g, '[^/]+')}$`) }
})

const NEAR_PATHS_MAX = 3

/**
 * Audits an action that anyone may attempt, such as signing in. The action is recorded after the user is identified and before the action
 * takes effect. An attempt that fails before the user is identified has changed nothing, so it is recorded after it fails. A flood of such
 * failures is aggregated.
 */
class DeferredAudit {
  readonly #audit: AuditTrail
  readonly #attempt: AuditAction
  #end: ((outcome: AuditOutcome, detail: string) => unknown) | undefined

  /** @param attempt the action to record if it fails */
  constructor(audit: AuditTrail, attempt: AuditAction) {
    this.#audit = audit
    this.#attempt = attempt
  }

  readonly record: RecordAction = async ({ name, role }) => {
    const who = principalLabel({ kind: 'person', name, role })
    this.#end = await this.#audit.begin({ ...this.#attempt, who, role })
  }

  /** @param detail the status and the user concerned */
  end(isDone: boolean, detail: string): void {
    if (this.#end) this.#end(isDone ? 'succeeded' : 'failed', detail)
    else if (!isDone) this.#audit.refused(this.#attempt, detail, 'failed')
  }
}

/** Converts a Fastify route to its access table key: `/services/:name` becomes `/services/{name}`, and HEAD becomes GET. */
export function routeKeyOf(method: string, url: string): RouteKey {
  const key = `${method === 'HEAD' ? 'GET' : method} ${url.replace(/:(\w+)/g, '{$1}')}`
  assert(key in ACCESS, `route ${key} is missing from the access table (src/access/rights/access-table.ts)`)
  return key as RouteKey
}

/** Content types of responses that may stream for hours: events and command output. */
const STREAMING_TYPES = /^(?:text\/event-stream|application\/x-ndjson)\b/

/**
 * Creates a Fastify instance that handles trace IDs, access control, body parsing and error responses. It has no routes yet. Registering a
 * route throws an error if the route is missing from the access table.
 */
export function createApp(needs: RouteNeeds): App {
  const { gate, transport, counts, random, log, audit } = needs
  const watch = new CredentialWatch(needs)
  const app: App = fastify({
    bodyLimit: RPC_LIMITS.bodyBytesMax,
    genReqId: (request) => traceIdOf(request.headers, random),
    routerOptions: { maxParamLength: 256 },
    schemaController: ZOD_COMPILERS,
    // A URL that cannot be decoded never reaches a route or hook.
    frameworkErrors: (error, request, reply: FastifyReply) => {
      const problem = toProblem(error, request, log)
      void reply.code(problem.status).headers({ ...SECURITY_HEADERS, ...problemHeaders(problem) })
      void reply.send(problemBytes(problem))
    },
  }).withTypeProvider<ZodTypeProvider>()
  app.decorateRequest('caller')
  app.decorateRequest('rights')
  app.decorateRequest('endAct')
  app.decorateRequest('actNote')
  app.decorateRequest('actSubject')
  app.decorateRequest('actNode')
  app.decorateRequest('recordAct', async () => {})
  app.decorateRequest('actFailure')
  app.removeAllContentTypeParsers()
  const json = async (_request: FastifyRequest, body: Buffer): Promise<unknown> => parseJson(body)
  app.addContentTypeParser(['application/json', 'application/jose+json'], { parseAs: 'buffer' }, json)

  app.addHook('onRoute', (route) => {
    const keys = [route.method].flat().map((name) => routeKeyOf(name, route.url))
    // Public routes get a smaller body limit, because anonymous clients can send many requests at once and every body is buffered in full.
    if (keys.some((key) => ACCESS[key] === 'open')) route.bodyLimit = OPEN_BODY_BYTES_MAX
  })
  app.addHook('onRequest', async (request, reply) => {
    void reply.headers(SECURITY_HEADERS)
    const connection = transport.facts(request.raw)
    const key = keyOf(request)
    const isRecorded = key !== undefined && isAudited(key)
    const action = (): AuditAction => auditActionOf(key as RouteKey, request, connection.remoteAddress)
    try {
      const { summary } = (request.routeOptions.schema ?? {}) as { summary?: string }
      request.caller = await gate.admit(key, { headers: request.headers, connection, summary })
      if (request.caller.kind !== 'anonymous') void reply.headers(VERSION_HEADERS)
      request.rights = new Rights(needs, request.caller)
      if (key !== undefined && !request.is404)
        request.rights.requireTarget(key, Object.values(request.params as Record<string, string>)[0] ?? '')
    } catch (error) {
      if (isRecorded) audit?.refused({ ...action(), ...callerRefused(error) }, codeOf(error) ?? messageOf(error))
      else
        recordRejectedToken(audit, error, {
          act: key ?? 'unknown path',
          from: connection.remoteAddress,
          traceId: request.id,
        })
      throw error
    }
    if (isLongPoll(request)) {
      const admitted = { headers: request.headers, connection, caller: request.caller }
      finished(
        reply.raw,
        watch.follow(admitted, () => reply.raw.destroy(), { outlivesToken: true }),
      )
    }
    if (!isRecorded || !audit) return
    if (isAuditedOpenRoute(key)) {
      const open = new DeferredAudit(audit, action())
      request.recordAct = open.record
      request.endAct = (outcome, detail) => open.end(outcome === 'succeeded', detail)
    } else request.endAct = await audit.begin(action())
  })
  app.addHook('preHandler', (request, _reply, done) => {
    if (request.endAct && !request.is404) request.actSubject = subjectOf(keyOf(request) as RouteKey, request)
    done()
  })
  app.addHook('preSerialization', async (request, _reply, payload) => forCaller(request, payload))
  app.addHook('onSend', async (request, reply, payload) => {
    // Computed last, because the request itself may have changed the coordinators.
    if (isSignedIn(request, reply)) void reply.headers(coordinatorHeaders(needs.membership, request.host))
    const type = String(reply.getHeader('content-type'))
    const isStream = payload instanceof Readable && STREAMING_TYPES.test(type)
    if (!isStream) return
    // Destroy the connection rather than the payload stream, because the stream would not close until its next item arrived.
    const unsubscribe = watch.follow(
      { headers: request.headers, connection: transport.facts(request.raw), caller: request.caller },
      () => reply.raw.destroy(),
      { outlivesToken: !type.startsWith('text/event-stream') },
    )
    payload.once('close', unsubscribe)
  })
  app.addHook('onResponse', async (request, reply) => {
    counts.add(request.is404 ? undefined : keyOf(request), reply.statusCode)
    const { actNote, actFailure, actSubject, actNode } = request
    const detail = [reply.statusCode, actFailure, actNote].filter((part) => part !== undefined).join(' ')
    const outcome = reply.statusCode < 400 && actFailure === undefined ? 'succeeded' : 'failed'
    request.endAct?.(outcome, detail, { ...actSubject, ...(actNode !== undefined && { node: actNode }) })
  })
  app.setErrorHandler(async (error, request, reply) => {
    const problem = forCaller(request, toProblem(error, request, log))
    await addLeaderlessDetails(needs, problem, request)
    return reply.code(problem.status).headers(problemHeaders(problem)).send(problemBytes(problem))
  })
  app.setNotFoundHandler((request) => {
    throw notFound(request.method, pathOf(request))
  })
  return app
}

function forCaller<Body>({ rights, params, query, body }: FastifyRequest, response: Body): Body {
  // `rights` is unset if the request was not admitted.
  const sent = [params, query, body instanceof Readable ? undefined : body]
  return (rights as Rights | undefined)?.withoutForeignNames(response, sent) ?? response
}

/** Whether the request waits for the next change (`WATCH_QUERY`). */
function isLongPoll({ method, query, caller }: FastifyRequest): boolean {
  return method === 'GET' && caller.kind !== 'anonymous' && 'index' in (query as object)
}

/** Whether the caller is authenticated, or has just signed in with this request. */
function isSignedIn(request: FastifyRequest, reply: FastifyReply): boolean {
  const caller = (request.caller as Principal | undefined) ?? ANONYMOUS
  const { url } = request.routeOptions
  return caller.kind !== 'anonymous' || (reply.statusCode === 200 && (url === '/auth/token' || url === '/auth/refresh'))
}

/** Describes a request for the audit log. Includes path parameters, but never the query or body. */
function auditActionOf(key: RouteKey, request: FastifyRequest, from: string): AuditAction {
  // `caller` is unset if the request was rejected, so fall back to anonymous.
  const caller = (request.caller as Principal | undefined) ?? ANONYMOUS
  const target = Object.values((request.params ?? {}) as Record<string, string>).join(' ')
  return {
    act: key,
    who: principalLabel(caller),
    role: accessRoleOf(caller),
    from,
    ...(target !== '' && { target }),
    traceId: request.id,
  }
}

/** Returns the identity of a rejected caller, if it was authenticated. */
function callerRefused(error: unknown): Partial<AuditAction> {
  const { caller, role } = error instanceof P2PError ? error.details : {}
  return typeof caller === 'string' ? { who: caller, role: String(role) } : {}
}

/**
 * Returns the access table key of the requested route. If the path exists but does not support the method, returns the key of another route at
 * that path. The access rule of that route then decides who may see the 405 response.
 */
function keyOf(request: FastifyRequest): RouteKey | undefined {
  const { url } = request.routeOptions
  if (!request.is404 && url !== undefined) return routeKeyOf(request.method, url)
  return routesAt(pathOf(request))[0]?.key
}

function notFound(method: string, path: string): RpcError {
  const allow = routesAt(path).map((route) => route.method)
  if (allow.length > 0) {
    return new RpcError(
      'P2P_HTTP_METHOD_NOT_ALLOWED',
      `Method ${method} is not allowed for ${path}. Use ${allow.join(', ')}`,
      { allow },
    )
  }
  const near = nearestPaths(path)
  const hint = near.length > 0 ? `; did you mean ${near.join(' or ')}?` : '; GET /openapi.json lists every path'
  return new RpcError('P2P_HTTP_NOT_FOUND', `There is no ${path} on this node${hint}`, near.length > 0 ? { near } : {})
}

const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * Parses a JSON body, with the same checks on nesting depth, syntax and keys as for JSON-RPC bodies. The size was already checked while the
 * body was read.
 */
function parseJson(body: Buffer): unknown {
  if (body.length === 0) return undefined
  let text: string
  try {
    text = decoder.decode(body)
  } catch {
    throw new RpcError('P2P_HTTP_BODY_INVALID', 'The body is not JSON: invalid UTF-8')
  }
  if (isTooDeep(text, RPC_LIMITS.depthMax)) {
    throw new RpcError('P2P_HTTP_BODY_INVALID', `The body is nested more than ${RPC_LIMITS.depthMax} levels deep`)
  }
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    throw new RpcError('P2P_HTTP_BODY_INVALID', `The body is not JSON: ${messageOf(error)}`)
  }
  const key = forbiddenKeyIn(text, value)
  if (key !== undefined) throw new RpcError('P2P_HTTP_BODY_INVALID', `The key "${key}" is not allowed in a body`)
  const lost = lostInteger(text)
  if (lost !== undefined) throw new RpcError('P2P_HTTP_BODY_INVALID', lost)
  return value
}

/**
 * Serialises a problem as bytes rather than as a string. For a string, Fastify would add a charset parameter to the content type, and JSON
 * media types do not have that parameter (RFC 8259 section 11).
 */
function problemBytes(problem: ProblemResponse): Buffer {
  return Buffer.from(JSON.stringify(problem))
}

/** Returns the routes that match a concrete path, for any method. */
function routesAt(path: string): readonly { key: RouteKey; method: string }[] {
  return ROUTES.filter((route) => route.pattern.test(path))
}

/** Returns known paths that resemble the given one, closest first. */
function nearestPaths(path: string): string[] {
  const known = [...new Set(ROUTES.map((route) => route.path))]
  const ranked = known.map((candidate) => ({ candidate, edits: distance(path.slice(0, 100), candidate) }))
  const near = ranked.filter(({ candidate, edits }) => edits <= Math.max(2, candidate.length / 3))
  return near
    .sort((a, b) => a.edits - b.edits)
    .slice(0, NEAR_PATHS_MAX)
    .map(({ candidate }) => candidate)
}
