import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { retryAfterMsOf } from '../base/net/retry-after.ts'
import { httpRequest } from './http-request.ts'

const IDLE_MS = 10_000
const POOL = { allowH2: false, connections: 4, connectTimeout: IDLE_MS, headersTimeout: IDLE_MS, bodyTimeout: IDLE_MS }
const RESPONSE_BYTES_MAX = 16_384
/** Minimum size of a body that is compressed. */
const GZIP_BYTES_MIN = 1_024
const UNSUPPORTED_MEDIA_TYPE = 415

/**
 * Posts JSON over keep-alive connections, and returns the start of the response. Rejects after an idle timeout of ten seconds. Bodies of 1 KiB
 * or more are compressed with gzip until the server rejects that with status 415.
 * @param baseUrl without a trailing slash; paths are appended
 */
export function createHttpPost(baseUrl: string, given: Readonly<Record<string, string>>) {
  const pool = import('undici').then(({ Agent }) => new Agent(POOL))
  let acceptsGzip = true

  return async function post(
    path: string,
    json: string,
    signal: AbortSignal,
  ): Promise<{ status: number; retryAfterMs: number | undefined; body: string }> {
    const isCompressed = acceptsGzip && Buffer.byteLength(json) >= GZIP_BYTES_MIN
    const { status, headers, text } = await httpRequest(baseUrl + path, {
      method: 'POST',
      headers: { ...given, 'content-type': 'application/json', ...(isCompressed && { 'content-encoding': 'gzip' }) },
      body: isCompressed ? await promisify(gzip)(json) : json,
      bytesMax: RESPONSE_BYTES_MAX,
      signal,
      pool: await pool,
    })

    if (status !== UNSUPPORTED_MEDIA_TYPE || !isCompressed)
      return { status, retryAfterMs: retryAfterMsOf(headers, Date.now()), body: text }

    acceptsGzip = false
    return post(path, json, signal)
  }
}
