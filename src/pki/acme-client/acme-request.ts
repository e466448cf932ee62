import { cutText } from '../../base/text/cut-text.ts'
import { messageOf, PkiError } from '../../base/errors.ts'
import { recordOf, tryParseJson } from '../../base/json/parse-json.ts'
import { retryAfterMsOf } from '../../base/net/retry-after.ts'
import type { Clock } from '../../base/time.ts'
import { VERSION } from '../../base/version.ts'
import { httpRequest } from '../../platform/http-request.ts'

const REQUEST_MS_MAX = 30_000
const RESPONSE_BYTES_MAX = 1_024 * 1_024
const REASON_CHARACTERS_MAX = 1_000
/** RFC 8555 section 6.1 asks for the names and versions of the client and its HTTP software. */
const USER_AGENT = `p2p-core/${VERSION} node/${process.versions.node}`
const ADVICE = new Map([
  ['externalAccountRequired', 'Set acme.key_id in the configuration and P2P_ACME_KEY in the environment'],
  ['invalidContact', 'Check acme.email'],
])

export interface AcmeResponse {
  status: number
  /** Empty when the response is not a JSON object. */
  body: Record<string, unknown>
  text: string
  location: string | undefined
  nonce: string | undefined
  retryAfterMs: number | undefined
}

/** A problem document (RFC 8555 section 6.7). */
export interface ReceivedAcmeProblem {
  type?: unknown
  detail?: unknown
  subproblems?: unknown
}

/** The `details` object of errors thrown by the ACME client. */
export type AcmeErrorDetails = {
  /** Problem type without its prefix, such as `badNonce`. */
  type?: string
  status?: number
  retryAfterMs?: number | undefined
}

/**
 * Sends one request to an ACME server. An error status is returned, not thrown: see {@link requireSuccess}.
 * @param needs.ca PEM root certificates to trust instead of the default ones
 * @throws {PkiError} P2P_PKI_BUSY if there was no response; P2P_PKI_REJECTED if the URL is not https
 */
export async function acmeRequest(
  { clock, ca }: { clock: Clock; ca: string | undefined },
  { method, url, body }: { method: 'GET' | 'HEAD' | 'POST'; url: string; body?: string },
  signal: AbortSignal,
): Promise<AcmeResponse> {
  if (URL.parse(url)?.protocol !== 'https:') throw invalidResponse(`expected an https URL, got ${url}`)
  try {
    const response = await httpRequest(url, {
      method,
      headers: { 'user-agent': USER_AGENT, ...(body !== undefined && { 'content-type': 'application/jose+json' }) },
      body,
      bytesMax: RESPONSE_BYTES_MAX,
      signal,
      timeoutMs: REQUEST_MS_MAX,
      connect: { ca },
    })
    const { status, text, isCut } = response
    if (isCut) throw new Error('the response is too large')

    const { 'replay-nonce': nonce, location } = response.headers
    return {
      status,
      body: recordOf(tryParseJson(text)),
      text,
      location: typeof location === 'string' ? URL.parse(location, url)?.href : undefined,
      nonce: typeof nonce === 'string' ? nonce : undefined,
      retryAfterMs: retryAfterMsOf(response.headers, clock.wallMs()),
    }
  } catch (error) {
    if (signal.aborted) throw error
    const message = `Cannot reach the certificate authority at ${new URL(url).host}: ${messageOf(error)}`
    throw new PkiError('P2P_PKI_BUSY', message, {}, { cause: error })
  }
}

/** @throws {PkiError} P2P_PKI_BUSY if a retry may succeed; P2P_PKI_REJECTED for a permanent error, or a rate limit without `Retry-After` */
export function requireSuccess(response: AcmeResponse): AcmeResponse {
  const { status, body, location, retryAfterMs } = response
  if (status < 300) return response
  const details = { type: typeOf(body), status, retryAfterMs } satisfies AcmeErrorDetails
  const reason = describeProblem(body) || `HTTP ${status}${location ? `, a redirect to ${location}` : ''}`
  const isLimited = status === 429 || details.type === 'rateLimited'
  const isTransient = isLimited
    ? retryAfterMs !== undefined
    : status >= 500 || status === 408 || details.type === 'badNonce'
  if (!isTransient) throw refusalError(reason, details)
  throw new PkiError('P2P_PKI_BUSY', `The certificate authority is temporarily unavailable: ${reason}`, details)
}

/** Formats the CA's error message, including subproblems. Returns an empty string if the argument is not a problem document. */
export function describeProblem(problem: ReceivedAcmeProblem): string {
  const subproblems = Array.isArray(problem.subproblems) ? (problem.subproblems as (ReceivedAcmeProblem | null)[]) : []
  const text = [problem, ...subproblems]
    .map((one) => [typeOf(one ?? {}), typeof one?.detail === 'string' && one.detail].filter(Boolean).join(': '))
    .filter(Boolean)
    .join('; ')
  return [cutText(text, REASON_CHARACTERS_MAX), ADVICE.get(typeOf(problem))].filter(Boolean).join('. ')
}

export function detailsOf(error: unknown): AcmeErrorDetails {
  return error instanceof PkiError ? error.details : {}
}

export function refusalError(reason: string, details: AcmeErrorDetails = {}): PkiError {
  return new PkiError('P2P_PKI_REJECTED', `The certificate authority rejected the request: ${reason}`, details)
}

export function invalidResponse(reason: string): PkiError {
  return new PkiError('P2P_PKI_REJECTED', `Invalid response from the certificate authority: ${reason}`)
}

function typeOf({ type }: ReceivedAcmeProblem): string {
  return typeof type !== 'string' || type === 'about:blank' ? '' : type.replace('urn:ietf:params:acme:error:', '')
}
