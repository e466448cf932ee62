import type { ClientRequest, IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { request, type RequestOptions } from 'node:https'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import { recordOf } from '../../base/json/parse-json.ts'
import type { ApiResult, ApiRoute, CallArguments } from '../../api/types.ts'
import { endInSlices } from '../../base/async/end-in-slices.ts'
import { CliError, codeOf, type ErrorCode, isErrorCode, P2PError, PkiError, RpcError } from '../../base/errors.ts'
import { onlyUriOf, parseSpiffeId } from '../../base/cluster/identity.ts'
import { resolveRoute, type RouteValues } from '../../base/net/resolve-route.ts'
import { VERSION } from '../../base/version.ts'
import { VERSION_HEADER } from '../../base/version-floor.ts'
import { oldClusterError, olderNodeHint } from './older-command.ts'

export interface ApiTarget {
  /** `https://host:port` of a node. */
  url: string
  /** Root certificate to trust, PEM. */
  caCertificate: string
  accessToken: string | undefined
  /** Time limit for connecting, including the TLS handshake. Set if there are other nodes to try. */
  connectMsMax?: number | undefined
  /** Rejects a trusted certificate by returning an error. It is called before anything is sent. */
  checkCertificate?: ((certificate: PeerCertificate) => Error | undefined) | undefined
}

export interface ApiRequest {
  method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** Percent-encoded path and query. */
  path: string
  /** Sent as JSON. */
  body?: unknown
  /** Raw body, instead of JSON. */
  bytes?: Uint8Array
  /** Called for each line of an application/x-ndjson response as it arrives. The call then resolves to undefined. */
  onLine?: (line: string) => void | Promise<void>
  /** Called with the headers of a successful response. */
  onHeaders?: (headers: IncomingHttpHeaders) => void
  /** Aborts the request, which then rejects with the signal's reason. */
  signal?: AbortSignal
  /** Idle timeout. @default 30 s */
  timeoutMs?: number
  headers?: Record<string, string>
}

/** The arguments that follow a route: its `params`, `query` and `body`, and the transport options of {@link ApiRequest}. */
export type RouteArguments<Route extends ApiRoute> = CallArguments<Route, Omit<ApiRequest, 'method' | 'path' | 'body'>>

/** Builds the request for a route. */
export function requestFor<Route extends ApiRoute>(route: Route, ...[options]: RouteArguments<Route>): ApiRequest {
  const { params, query, ...rest } = (options ?? {}) as RouteValues & Partial<ApiRequest>
  return { ...rest, ...resolveRoute(route, { params, query }) }
}

/** Calls a route without a session. Throws like {@link callApi}. */
export async function callRoute<Route extends ApiRoute>(
  target: ApiTarget,
  route: Route,
  ...options: RouteArguments<Route>
): Promise<ApiResult<Route>> {
  return (await callApi(target, requestFor(route, ...options))) as ApiResult<Route>
}

const TIMEOUT_MS_DEFAULT = 30_000
const RESPONSE_BYTES_MAX = 32 * 1024 * 1024
/** Idle time after which TCP starts to probe the node, so that a long request notices a machine that has lost power. */
const KEEPALIVE_MS = 3_000

const unsent = new WeakSet<Error>()

/** Whether {@link callApi} failed with this error before the TLS handshake completed. The node has then received nothing. */
export function wasNotSent(error: Error): boolean {
  return unsent.has(error)
}

/** Opens a request with the time limits of the target and the call. `isConnected` tells whether the TLS handshake has completed. */
export function openRequest(
  target: ApiTarget,
  call: ApiRequest,
): { outgoing: ClientRequest; isConnected: () => boolean } {
  const { connectMsMax } = target
  const outgoing = request(new URL(call.path, target.url), requestOptions(target, call))

  let isConnected = false
  const giveUp = (): void => void outgoing.destroy(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' }))
  const limit = connectMsMax === undefined ? undefined : AbortSignal.timeout(connectMsMax)
  limit?.addEventListener('abort', giveUp)
  outgoing.on('timeout', giveUp)
  outgoing.once('socket', (socket) =>
    socket.once('secureConnect', () => {
      isConnected = true
      limit?.removeEventListener('abort', giveUp)
      if (limit) socket.setKeepAlive(true, KEEPALIVE_MS)
    }),
  )

  return { outgoing, isConnected: () => isConnected }
}

/**
 * Sends one request to a node and parses its JSON response.
 * @returns the parsed body, or undefined if it is empty
 * @throws {P2PError} the node's own error (RFC 9457); P2P_CLI_UNREACHABLE if no node responds; P2P_PKI_UNTRUSTED_COORDINATOR if the
 * certificate is not trusted
 */
export async function callApi(target: ApiTarget, call: ApiRequest): Promise<unknown> {
  return parseResponse(target, call, await exchange(target, call))
}

/** Like {@link callApi}, but returns the body unparsed. */
export async function download(target: ApiTarget, call: ApiRequest): Promise<Buffer> {
  const response = await exchange(target, call)
  if (response.status >= 400) parseResponse(target, call, response)
  return response.bytes
}

function parseResponse(target: ApiTarget, call: ApiRequest, { status, headers, bytes }: RawResponse): unknown {
  const tooOld = oldClusterError(headers)
  if (tooOld) throw tooOld

  const text = bytes.toString('utf8')
  if (status < 400) call.onHeaders?.(headers)
  if (status === 204 || (status < 400 && text === '')) return undefined
  let body: unknown
  try {
    body = JSON.parse(text)
  } catch {
    const shown = headers['content-type'] ?? 'no content-type'
    throw new CliError(
      'P2P_CLI_UNREACHABLE',
      `${target.url} does not appear to be a P2P Core node (status ${status}, ${shown})`,
    )
  }
  if (status >= 400) throw problemError({ status, headers }, body, `${call.method} ${call.path}`)
  return body
}

interface RawResponse {
  status: number
  headers: IncomingHttpHeaders
  bytes: Buffer
}

function exchange(target: ApiTarget, call: ApiRequest): Promise<RawResponse> {
  return new Promise((resolve, reject) => {
    const payload = call.bytes ?? (call.body === undefined ? undefined : Buffer.from(JSON.stringify(call.body)))
    const bodyHeaders = payload && {
      'content-type': call.bytes ? 'application/octet-stream' : 'application/json',
      'content-length': String(payload.length),
    }
    const { outgoing, isConnected } = openRequest(target, { ...call, headers: { ...bodyHeaders, ...call.headers } })

    outgoing.once('response', (incoming) => {
      const finish = (bytes: Buffer): void =>
        resolve({ status: incoming.statusCode ?? 0, headers: incoming.headers, bytes })
      if (call.onLine && isLines(incoming)) {
        readLines(incoming, call.onLine).then(
          () => finish(Buffer.alloc(0)),
          (error: Error) => reject(codeOf(error) === undefined ? connectionError(error, target.url) : error),
        )
        return
      }

      const chunks: Buffer[] = []
      let length = 0
      incoming.on('data', (chunk: Buffer) => {
        length += chunk.length
        if (length > RESPONSE_BYTES_MAX) outgoing.destroy(new Error('response exceeds 32 MiB'))
        else chunks.push(chunk)
      })
      incoming.on('end', () => finish(Buffer.concat(chunks)))
      incoming.on('error', (error) => reject(connectionError(error, target.url)))
    })
    outgoing.on('error', (error) => {
      const failure = connectionError(error, target.url)
      if (!isConnected()) unsent.add(failure)
      reject(call.signal?.aborted ? call.signal.reason : failure)
    })
    endInSlices(outgoing, payload)
  })
}

function isLines({ statusCode, headers }: IncomingMessage): boolean {
  return statusCode === 200 && headers['content-type']?.startsWith('application/x-ndjson') === true
}

async function readLines(incoming: IncomingMessage, onLine: (line: string) => void | Promise<void>): Promise<void> {
  incoming.setEncoding('utf8')
  let text = ''
  for await (const chunk of incoming as AsyncIterable<string>) {
    const [first = '', ...others] = chunk.split('\n')
    text += first
    for (const next of others) {
      await onLine(text)
      text = next
    }
    if (text.length > RESPONSE_BYTES_MAX) throw new Error('a response line exceeds 32 MiB')
  }
  if (text !== '') throw new Error('response was truncated')
}

/** Options common to all requests to a node. */
function requestOptions(target: ApiTarget, call: ApiRequest): RequestOptions {
  return {
    method: call.method,
    signal: call.signal,
    ca: target.caCertificate,
    checkServerIdentity: (host, certificate) =>
      target.checkCertificate?.(certificate) ?? checkNodeIdentity(host, certificate),
    minVersion: 'TLSv1.2',
    agent: false,
    timeout: call.timeoutMs ?? TIMEOUT_MS_DEFAULT,
    headers: {
      accept: 'application/json, application/problem+json',
      [VERSION_HEADER]: VERSION,
      ...(target.accessToken !== undefined && { authorization: `Bearer ${target.accessToken}` }),
      ...call.headers,
    },
  }
}

/**
 * Accepts a coordinator of the cluster at any address, because its certificate cannot name a load balancer in front of it. Coordinators hold
 * the CA's key, so a name would prove nothing more. Any other certificate must name the host. Called only once the chain is verified.
 */
function checkNodeIdentity(host: string, certificate: PeerCertificate): Error | undefined {
  const uri = onlyUriOf(certificate.subjectaltname)
  const identity = uri === undefined ? undefined : parseSpiffeId(uri)
  return identity?.role === 'coordinator' ? undefined : checkServerIdentity(host, certificate)
}

const UNREACHABLE: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused (is the node running?)',
  ECONNRESET: 'connection reset',
  EHOSTUNREACH: 'no route to host',
  ENETUNREACH: 'network is unreachable',
  ENOTFOUND: 'hostname not found',
  EAI_AGAIN: 'DNS server is not responding',
  ETIMEDOUT: 'connection timed out (check for a firewall)',
}

const CLOCK_CODES = new Set(['CERT_HAS_EXPIRED', 'CERT_NOT_YET_VALID'])
const UNTRUSTED_CODES = new Set([
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'CERT_SIGNATURE_FAILURE',
])

/** Converts a system or OpenSSL connection error into a readable error. */
export function connectionError(error: Error, url: string): P2PError {
  if (error instanceof P2PError) return error
  // Node.js tries every address of a hostname and reports all failures together.
  const single = error instanceof AggregateError && error.errors[0] instanceof Error ? error.errors[0] : error
  const code = (single as NodeJS.ErrnoException).code ?? ''
  const details = { url, reason: code }
  if (UNTRUSTED_CODES.has(code)) {
    const message = `${url} presented a certificate from a different cluster. If you recreated the cluster, run "p2p login" again`
    return new PkiError('P2P_PKI_UNTRUSTED_COORDINATOR', message, details, { cause: error })
  }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const message = `The certificate of ${url} is not valid for that hostname. Use one of its names: ${altNames(single)}`
    return new PkiError('P2P_PKI_UNTRUSTED_COORDINATOR', message, details, { cause: error })
  }
  if (CLOCK_CODES.has(code)) {
    const message = `The certificate of ${url} has expired or is not yet valid. Check the clocks on this machine and the node`
    return new PkiError('P2P_PKI_CLOCK_SKEW', message, details, { cause: error })
  }
  const why = UNREACHABLE[code] ?? single.message
  return new CliError('P2P_CLI_UNREACHABLE', `Cannot reach ${url}: ${why}`, details, { cause: error })
}

function altNames(error: Error): string {
  const { cert } = error as Error & { cert?: { subjectaltname?: string } }
  return cert?.subjectaltname ?? 'none listed'
}

const CODE_BY_STATUS: Readonly<Record<number, ErrorCode>> = {
  401: 'P2P_RPC_AUTHENTICATION_REQUIRED',
  403: 'P2P_RPC_ACCESS_DENIED',
  404: 'P2P_HTTP_NOT_FOUND',
  429: 'P2P_RPC_RATE_LIMITED',
}

/**
 * Converts an RFC 9457 problem details response to an error. If its error code is unknown (from a newer release), the HTTP status is used
 * instead.
 */
export function problemError(
  { status, headers }: Pick<RawResponse, 'status' | 'headers'>,
  body: unknown,
  what: string,
): P2PError {
  const tooOld = oldClusterError(headers)
  if (tooOld) return tooOld

  const { code, detail, title, trace_id, details, issues } = recordOf(body)
  const text = [detail, title].find((part) => typeof part === 'string') ?? `${what} was refused with status ${status}`
  const lines = Array.isArray(issues)
    ? issues
        .map(recordOf)
        .map(({ path, message }) => `${String(path)}: ${String(message)}`)
        .filter((issue) => !(text as string).includes(issue))
        .map((issue) => `\n  ${issue}`)
    : []
  const facts = { ...recordOf(details), ...(trace_id !== undefined && { trace_id }) }
  const fallback = CODE_BY_STATUS[status] ?? (status >= 500 ? 'P2P_RPC_INTERNAL' : 'P2P_RPC_INVALID_REQUEST')
  return new RpcError(
    knownCode(code) ?? fallback,
    `${text as string}${lines.join('')}${olderNodeHint(headers, code)}`,
    facts,
  )
}

/** Converts the `error` field of a JSON-RPC 2.0 response (section 5.1) to an error. */
export function rpcError(member: unknown): RpcError {
  const { message, data } = recordOf(member)
  const { code, details, trace_id } = recordOf(data)
  const text = typeof message === 'string' ? message : 'The call failed without an error message'
  return new RpcError(knownCode(code) ?? 'P2P_RPC_INTERNAL', text, {
    ...recordOf(details),
    ...(trace_id !== undefined && { trace_id }),
  })
}

function knownCode(code: unknown): ErrorCode | undefined {
  return isErrorCode(code) ? code : undefined
}
