import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { retryAfterMsOf } from '../base/net/retry-after.ts'

/** Response of an HTTP server, with the beginning of its body. */
export interface HttpPostResponse {
  status: number
  /** The `Retry-After` header in milliseconds, or undefined if it is absent or malformed. */
  retryAfterMs: number | undefined
  body: string
}

const IDLE_TIMEOUT_MS = 10_000
const BODY_CHARACTERS_MAX = 16_384
/** Minimum size of a body that is compressed. */
const GZIP_BYTES_MIN = 1_024
const UNSUPPORTED_MEDIA_TYPE = 415

const gzipped = promisify(gzip)

/**
 * Posts JSON to an HTTP or HTTPS server over keep-alive connections. Certificates are verified against the system's CAs. Rejects after an idle
 * timeout of ten seconds. Bodies of 1 KiB or more are compressed with gzip until the server rejects that with status 415.
 * @param baseUrl without a trailing slash; paths are appended
 */
export function createHttpPost(baseUrl: string, headers: Readonly<Record<string, string>>) {
  const { Agent, request } = baseUrl.startsWith('https:') ? https : http
  const agent = new Agent({ keepAlive: true, maxSockets: 4 })
  let isCompressing = true
  const send = async (path: string, body: Buffer, signal: AbortSignal): Promise<HttpPostResponse> => {
    const isSmaller = isCompressing && body.byteLength >= GZIP_BYTES_MIN
    const payload = isSmaller ? await gzipped(body) : body
    const about = {
      'content-type': 'application/json',
      'content-length': payload.byteLength,
      ...(isSmaller && { 'content-encoding': 'gzip' }),
    }
    const options = { method: 'POST', agent, signal, timeout: IDLE_TIMEOUT_MS, headers: { ...headers, ...about } }
    return new Promise((resolve, reject) => {
      const outgoing = request(`${baseUrl}${path}`, options, (incoming) => {
        readStart(incoming).then(
          (text) =>
            resolve({
              status: incoming.statusCode ?? 0,
              retryAfterMs: retryAfterMsOf(incoming.headers, Date.now()),
              body: text,
            }),
          reject,
        )
      })
      outgoing.on('timeout', () => outgoing.destroy(new Error('request timed out')))
      outgoing.on('error', reject)
      outgoing.end(payload)
    })
  }
  return async (path: string, text: string, signal: AbortSignal): Promise<HttpPostResponse> => {
    const body = Buffer.from(text)
    const response = await send(path, body, signal)
    if (response.status !== UNSUPPORTED_MEDIA_TYPE || !isCompressing || body.byteLength < GZIP_BYTES_MIN)
      return response
    isCompressing = false
    return send(path, body, signal)
  }
}

/** Reads the body to its end, so that the connection can be reused. */
async function readStart(incoming: IncomingMessage): Promise<string> {
  incoming.setEncoding('utf8')
  let text = ''
  for await (const chunk of incoming as AsyncIterable<string>) {
    if (text.length < BODY_CHARACTERS_MAX) text += chunk.slice(0, BODY_CHARACTERS_MAX - text.length)
  }
  return text
}
