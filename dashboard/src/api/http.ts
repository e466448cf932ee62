import type { ApiResult, ApiRoute, CallArguments } from '../../../src/api/types.ts'
import { resolveRoute, type RouteValues } from '../../../src/base/net/resolve-route.ts'

/** An error response from the node (RFC 9457), or a connection failure (`status` 0). */
export class ApiError extends Error {
  readonly status: number
  /** Stable, machine-readable code: `P2P_…`. */
  readonly code: string
  /** The invalid fields of the request. */
  readonly issues: readonly { field: string; message: string }[]

  constructor(status: number, code: string, detail: string, issues: ApiError['issues'] = []) {
    super(detail)
    this.name = 'ApiError'
    this.status = status
    this.code = code
    this.issues = issues
  }
}

/** Options that any call accepts in addition to the options of its route. */
interface RequestOptions {
  /** Raw request body, sent instead of JSON. */
  bytes?: Uint8Array<ArrayBuffer>
  signal?: AbortSignal | undefined
  /** Receives each line of a successful response as it arrives. */
  onLine?: (line: string) => Promise<void>
  /** Whether a 401 is an expected response rather than a sign that the session has expired. */
  isLogin?: boolean
}

/** A JSON-RPC response. */
interface RpcResponse<Result> {
  result?: Result
  error?: { code: number; message: string; data?: unknown }
}

export const TOO_MANY_REQUESTS = 429

/** Limits on waiting for the node's rate limit. A longer wait is shown as an error. */
const RATE_LIMIT = { retriesMax: 10, waitSecondsMax: 2 }

let bearer: string | undefined
let onUnauthorized: () => void = () => {}

/** Sets the access token for all later requests. Pass undefined when a cookie authenticates the session. */
export function setBearer(token: string | undefined): void {
  bearer = token
}

/** Whether a request was refused only because another change is in progress. */
export function isBusy(error: unknown): boolean {
  return error instanceof ApiError && error.code === 'P2P_DEPLOY_BUSY'
}

/** Registers the listener to call when the session expires or is revoked. */
export function whenUnauthorized(listener: () => void): void {
  onUnauthorized = listener
}

/**
 * Calls a route of the node that served this page, and returns the response body.
 * @throws {ApiError}
 */
export async function call<Route extends ApiRoute>(
  route: Route,
  ...[options]: CallArguments<Route, RequestOptions>
): Promise<ApiResult<Route>> {
  const init = (options ?? {}) as RouteValues & RequestOptions & { body?: unknown }
  const { method, path } = resolveRoute(route, init)
  const headers: Record<string, string> = { accept: 'application/json' }
  if (bearer !== undefined) headers['authorization'] = `Bearer ${bearer}`
  if (init.body !== undefined) headers['content-type'] = 'application/json'
  if (init.bytes) headers['content-type'] = 'application/octet-stream'
  const send = (): Promise<Response> =>
    fetch(path, {
      method,
      headers,
      credentials: 'same-origin',
      ...(init.body !== undefined && { body: JSON.stringify(init.body) }),
      ...(init.bytes && { body: init.bytes }),
      ...(init.signal && { signal: init.signal }),
    })
  let response: Response
  try {
    // Queries have their own retries.
    response = await (method === 'GET' || init.isLogin ? send() : sendWithinRateLimit(send))
  } catch (error) {
    if (init.signal?.aborted) throw error
    throw new ApiError(0, 'UNREACHABLE', 'Cannot reach the node. Check that it is running.')
  }
  const { onLine } = init
  const body =
    response.status === 204
      ? undefined
      : response.ok && onLine
        ? await readLines(response, onLine)
        : await response.json().catch(() => undefined)
  if (response.ok) return body as ApiResult<Route>
  if (response.status === 401 && !init.isLogin) onUnauthorized()
  const problem = body as { code?: string; detail?: string; issues?: { path: string; message: string }[] } | undefined
  throw new ApiError(
    response.status,
    problem?.code ?? 'UNKNOWN',
    problem?.detail ?? `Request failed with HTTP ${response.status}`,
    problem?.issues?.map(({ path, message }) => ({ field: path.replace(/^body\/|\/\d+$/g, ''), message })),
  )
}

async function readLines({ body }: Response, onLine: (line: string) => Promise<void>): Promise<void> {
  let rest = ''
  const write = async (text: string): Promise<void> => {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) await onLine(line)
  }
  await body?.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write }))
}

/**
 * Repeats a request that the rate limit refused, which is safe because it did not run. All of a user's pages and commands share the limit.
 */
async function sendWithinRateLimit(send: () => Promise<Response>): Promise<Response> {
  for (let retries = 0; ; retries++) {
    const response = await send()
    const waitSeconds = Number(response.headers.get('retry-after') ?? Infinity)
    const mayRetry = response.status === TOO_MANY_REQUESTS && waitSeconds <= RATE_LIMIT.waitSecondsMax
    if (!mayRetry || retries === RATE_LIMIT.retriesMax) return response
    await new Promise((resolve) => setTimeout(resolve, waitSeconds * 1000))
  }
}

/**
 * Calls a service method through `POST /rpc`. A failure of the method itself is returned in `error`.
 * @param node where to run the method; `undefined` lets the cluster choose
 * @throws {ApiError}
 */
export async function callMethod<Result>(
  node: string | undefined,
  method: string,
  params: unknown,
): Promise<RpcResponse<Result>> {
  const body = { jsonrpc: '2.0', id: 1, method, params }
  return (await call('POST /rpc', { query: { node }, body })) as RpcResponse<Result>
}

/** Message to show for a thrown value. @param labels what a form calls the request's fields */
export function messageOf(error: unknown, labels: Partial<Record<string, string>> = {}): string {
  if (error instanceof ApiError && error.issues.length > 0)
    return error.issues.map(({ field, message }) => `${labels[field] ?? field}: ${message}`).join('; ')
  return error instanceof Error ? error.message : String(error)
}
