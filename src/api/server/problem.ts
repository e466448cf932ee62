import { type ServerResponse, STATUS_CODES } from 'node:http'
import type { Http2ServerResponse } from 'node:http2'
import { ERROR_CODES, type ErrorCode, type ErrorDetails, P2PError } from '../../base/errors.ts'
import { jsonDetails } from '../../rpc/index.ts'
import type { RouteResponse } from '../../transport/index.ts'
import { SECURITY_HEADERS } from './security-headers.ts'
import type { z } from 'zod'
import type { PROBLEM } from './response-schemas.ts'

/**
 * An error response (RFC 9457). `type` identifies the kind of error, and `trace_id` identifies the request in the logs. Never includes a stack
 * trace.
 */
export interface ProblemResponse extends z.infer<typeof PROBLEM> {
  code: ErrorCode
  details?: ErrorDetails
}

const PROBLEM_TYPE = 'application/problem+json'

/** Identifies the failed request in the response and the log. */
export interface ProblemPlace {
  path: string
  traceId: string
}

/** Converts an error into problem details. Any error other than a P2PError indicates a bug, so in that case the caller gets only the trace ID. */
export function problemOf(error: unknown, place: ProblemPlace): ProblemResponse {
  const known = error instanceof P2PError ? error : undefined
  const code: ErrorCode = known?.code ?? 'P2P_RPC_INTERNAL'
  const { http: status, retryable } = ERROR_CODES[code]
  const problem: ProblemResponse = {
    type: `urn:p2p-core:error:${code}`,
    title: STATUS_CODES[status] ?? 'Error',
    status,
    detail: known?.message ?? `Internal error. Search the node's log for trace ID ${place.traceId}`,
    instance: place.path,
    code,
    trace_id: place.traceId,
    retryable,
  }
  const details = known && jsonDetails(known)
  if (details) problem.details = details
  return problem
}

/** Returns the headers for a problem: its content type and hints for the client (RFC 6750 section 3, RFC 9110 section 10.2). */
export function problemHeaders(problem: ProblemResponse): Record<string, string> {
  const headers: Record<string, string> = { 'content-type': PROBLEM_TYPE }
  if (problem.status === 401) {
    const isTokenError = problem.code.startsWith('P2P_AUTH_TOKEN_')
    headers['www-authenticate'] = isTokenError
      ? 'Bearer realm="p2p-core", error="invalid_token"'
      : 'Bearer realm="p2p-core"'
  }
  const { retry_after_s: retryAfterS, allow } = problem.details ?? {}
  if (typeof retryAfterS === 'number') headers['retry-after'] = String(retryAfterS)
  if (Array.isArray(allow)) headers['allow'] = allow.join(', ')
  return headers
}

/** Returns the complete error response, for routes on the fast path. */
export function problemResponse(error: unknown, place: ProblemPlace): RouteResponse {
  const problem = problemOf(error, place)
  return {
    status: problem.status,
    headers: { ...SECURITY_HEADERS, ...problemHeaders(problem) },
    body: JSON.stringify(problem),
  }
}

/** Writes an error response for a request that arrived through the transport's fallback handler. */
export function writeProblem(
  response: ServerResponse | Http2ServerResponse,
  error: unknown,
  place: ProblemPlace,
): void {
  const { status, headers, body } = problemResponse(error, place)
  // HTTP/1 and HTTP/2 responses both have these methods, but their overloads differ too much for TypeScript to call them on the union type.
  const either = response as ServerResponse
  either.writeHead(status, headers)
  either.end(body)
}
