import type { FastifyRequest } from 'fastify'
import { hasZodFastifySchemaValidationErrors } from 'fastify-type-provider-zod'
import { P2PError, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { oldCommandHint } from './old-commands.ts'
import { type ProblemResponse, problemOf } from './problem.ts'

/** Returns the request's path without the query string. The query may contain values that must not appear in logs or responses. */
export function pathOf(request: FastifyRequest): string {
  return request.url.split('?', 1)[0] as string
}

/** Converts any error from a route into problem details (RFC 9457). Unexpected errors are logged here with their stack trace. */
export function toProblem(error: unknown, request: FastifyRequest, log: Logger): ProblemResponse {
  const problem = describedProblem(error, request, log)
  if (problem.instance.startsWith('/acme/')) return { ...problem, type: acmeType(problem.status) }
  return { ...problem, detail: problem.detail + oldCommandHint(request.headers, problem.code) }
}

/**
 * Returns the ACME error type for an HTTP status. ACME clients decide what to do based on this type (RFC 8555 section 6.7), so it is needed
 * even for errors that occur before the request reaches the ACME server.
 */
function acmeType(status: number): string {
  const type = status === 429 ? 'rateLimited' : status >= 500 ? 'serverInternal' : 'malformed'
  return `urn:ietf:params:acme:error:${type}`
}

function describedProblem(error: unknown, request: FastifyRequest, log: Logger): ProblemResponse {
  const path = pathOf(request)
  const place = { path, traceId: request.id }
  if (hasZodFastifySchemaValidationErrors(error)) {
    const where = error.validationContext ?? 'body'
    const issues = error.validation.map(({ instancePath, message }) => ({
      path: `${where}${instancePath === '/' ? '' : instancePath}`,
      message: message ?? 'invalid',
    }))
    const summary = issues.map((issue) => `${issue.path}: ${issue.message}`).join('; ')
    return { ...problemOf(new RpcError('P2P_HTTP_BODY_INVALID', `Invalid request: ${summary}`), place), issues }
  }
  const expected = expectedError(error, request)
  if (!expected) log.error('Request failed', { method: request.method, path, trace_id: request.id, error })
  return problemOf(expected ?? error, place)
}

/**
 * Returns the error to report for an expected failure, which is either a P2P Core error or a request that Fastify rejected before the handler
 * ran.
 */
function expectedError(error: unknown, request: FastifyRequest): P2PError | undefined {
  if (error instanceof P2PError) return error
  const { code, statusCode, message } = error as { code?: string; statusCode?: number; message?: string }
  if (code === 'FST_ERR_CTP_BODY_TOO_LARGE') {
    return new RpcError('P2P_TRANSPORT_TOO_LARGE', 'The body is larger than 1 MiB')
  }
  if (code === 'FST_ERR_CTP_INVALID_MEDIA_TYPE') {
    const provided = request.headers['content-type'] ?? 'a body without content-type'
    const taken = ['application/json', 'application/octet-stream'].find((type) =>
      request.server.hasContentTypeParser(type),
    )
    return new RpcError(
      'P2P_HTTP_MEDIA_TYPE_UNSUPPORTED',
      `Unsupported content type: expected ${taken}, got ${provided}`,
    )
  }
  const isCallerError = statusCode !== undefined && statusCode >= 400 && statusCode < 500
  return isCallerError ? new RpcError('P2P_HTTP_BODY_INVALID', message ?? 'Invalid request') : undefined
}
