import type { IncomingHttpHeaders } from 'node:http'
import type { Response } from './response-page.ts'
import { clientHeaders } from './request-headers.ts'

/** Response headers, keyed by lower-case name. */
export type ResponseHeaders = Map<string, string | string[]>

/** Headers that Node.js refuses to send twice over HTTP/2. */
const SINGLE_VALUE = new Set(
  `access-control-allow-credentials access-control-max-age access-control-request-method age authorization content-encoding
  content-language content-length content-location content-md5 content-range content-type date dnt etag expires from host if-match
  if-modified-since if-none-match if-range if-unmodified-since last-modified location max-forwards proxy-authorization range referer
  retry-after tk upgrade-insecure-requests user-agent x-content-type-options`.split(/\s+/),
)
/** The headers in `SINGLE_VALUE` whose values are comma-separated lists. */
const LISTS = new Set(['content-encoding', 'content-language'])

/** Converts an instance's headers to a form that the client's protocol can carry. @param port the instance's listening port */
export function responseHeaders(
  response: Response,
  status: number,
  sent: IncomingHttpHeaders,
  port: string | undefined,
): ResponseHeaders {
  const headers: ResponseHeaders = new Map(clientHeaders(sent, port))
  if (sent.connection !== undefined && sent.connection !== 'keep-alive') {
    for (const name of [sent.connection].flat().join().toLowerCase().split(',')) headers.delete(name.trim())
  }
  if (status === 204) headers.delete('content-length')
  if (!('stream' in response)) return headers
  if (status === 205) headers.delete('content-length')
  for (const [name, value] of headers) {
    if (typeof value === 'string') headers.set(name, trimValue(value))
    else if (!SINGLE_VALUE.has(name)) headers.set(name, value.map(trimValue))
    else headers.set(name, trimValue(LISTS.has(name) ? value.join(', ') : (value[0] as string)))
  }
  return headers
}

/**
 * Strips spaces and tabs, because HTTP/2 clients reject a value that ends with either. `trim` is not used, because it would also strip the
 * byte 0xA0 from UTF-8 text.
 */
function trimValue(value: string): string {
  let end = value.length
  while (value[end - 1] === ' ' || value[end - 1] === '\t') end--
  return value.slice(0, end)
}

export function hasResponseBody(response: Response, status: number): boolean {
  if (status === 205) return !('stream' in response)
  return status !== 204 && status !== 304 && response.req.method !== 'HEAD'
}

/** Sets all headers or none. @throws {Error} if the client's protocol cannot carry the status or a header */
export function setHeaders(response: Response, status: number, headers: ResponseHeaders): void {
  response.statusCode = status
  try {
    for (const [name, value] of headers) if (name !== 'content-length') response.setHeader(name, value)
    // Set Content-Length last, because Node.js re-encodes a Content-Disposition header that is set after it.
    const length = headers.get('content-length')
    if (length !== undefined) response.setHeader('content-length', length)
  } catch (error) {
    for (const name of headers.keys()) response.removeHeader(name)
    throw error
  }
}
