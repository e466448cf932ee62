import type { IncomingHttpHeaders } from 'node:http'
import type { buildConnector, Dispatcher } from 'undici'
import { readStart } from './os/read-start.ts'

export interface HttpRequest {
  method?: 'GET' | 'HEAD' | 'POST'
  headers?: Readonly<Record<string, string>>
  body?: string | Uint8Array | undefined
  /** The rest of a longer response is not read. */
  bytesMax: number
  /** Longer response headers fail the request. @default 16 KiB */
  maxHeaderSize?: number
  signal?: AbortSignal | undefined
  /** Limits the whole exchange. */
  timeoutMs?: number
  /** Options of the connection, such as `ca` and `lookup`. */
  connect?: buildConnector.BuildOptions
  /** Without a pool, the request gets its own connection, which cannot lead to an address that `lookup` has not checked. */
  pool?: Dispatcher
}

export interface HttpResponse {
  status: number
  headers: IncomingHttpHeaders
  text: string
  /** Whether the body is longer than `bytesMax`, so that `text` is only its start. */
  isCut: boolean
}

/**
 * Sends one request over HTTP/1.1. Follows no redirect and uses no proxy. The first call loads the client, so this is not for what every node
 * or command does: see docs/internals/dependencies.md.
 * @throws the abort reason, an error with the code ETIMEDOUT, or the error of the connection
 */
export async function httpRequest(url: string | URL, options: HttpRequest): Promise<HttpResponse> {
  const {
    method = 'GET',
    headers = {},
    body = null,
    bytesMax,
    maxHeaderSize = 16_384,
    timeoutMs,
    connect,
    pool,
  } = options
  const { Agent, request } = await import('undici')

  const limit = timeoutMs === undefined ? undefined : AbortSignal.timeout(timeoutMs)
  const signal = AbortSignal.any([options.signal, limit].filter((each) => each !== undefined))
  // A request notices its signal only once it has a connection.
  const dispatcher = pool ?? new Agent({ allowH2: false, maxHeaderSize, connect: { ...connect, signal, timeout: 0 } })

  try {
    const response = await request(url, { method, headers, body, signal, dispatcher })
    const { bytes, isCut } = await readStart(response.body, bytesMax)
    return { status: response.statusCode, headers: response.headers, text: bytes.toString(), isCut }
  } catch (error) {
    options.signal?.throwIfAborted()
    throw limit?.aborted ? Object.assign(new Error('request timed out'), { code: 'ETIMEDOUT' }) : error
  } finally {
    if (!pool) void dispatcher.destroy()
  }
}
