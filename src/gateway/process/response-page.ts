import type { ServerResponse } from 'node:http'
import { constants, type Http2ServerResponse } from 'node:http2'

export type Response = ServerResponse | Http2ServerResponse

/** A response that the gateway sends instead of the service's response. */
export interface GatewayRefusal {
  status: number
  title: string
  text: string
  /** A full HTML page, which overrides `title` and `text`. */
  page?: string | undefined
  headers?: Readonly<Record<string, string | string[]>>
}

/** Whether the response is closed and can no longer be written to. */
export function isGone(response: Response): boolean {
  return 'stream' in response ? response.stream.closed || response.stream.destroyed : response.destroyed
}

/**
 * Returns the object on which to listen for a response's `finish` and `close` events. Over HTTP/2, the response object itself emits them too
 * late: only after the upload has finished or, for `HEAD`, after `end` is called.
 */
export function closeEmitter(response: Response): NodeJS.EventEmitter {
  return 'stream' in response ? response.stream : response
}

/** Aborts a response so that the client can tell that it is incomplete. */
export function abortResponse(response: Response): void {
  if ('stream' in response) {
    response.stream.close(constants.NGHTTP2_INTERNAL_ERROR)
    response.end()
  } else {
    // Let data written in this turn of the event loop flush first.
    setImmediate(() => response.destroy())
  }
}

/** Responds with a small HTML page that never includes request data. Never throws. */
export function respondWithPage(response: Response, refusal: GatewayRefusal): void {
  if (response.headersSent) return
  const { status, headers = {}, page = pageOf(refusal) } = refusal
  try {
    response.statusCode = status
    response.setHeader('content-type', 'text/html; charset=utf-8')
    response.setHeader('cache-control', 'no-store')
    response.setHeader('content-length', Buffer.byteLength(page))
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value)
    response.end(isGone(response) ? '' : page)
  } catch {
    abortResponse(response)
  }
}

/** Formats the same page as a raw HTTP/1.1 response, for sockets without a response object. It closes the connection. */
export function refusalText(refusal: GatewayRefusal): string {
  const { status, title, headers = {}, page = pageOf(refusal) } = refusal
  const length = String(Buffer.byteLength(page))
  const all = { ...headers, 'content-type': 'text/html; charset=utf-8', 'content-length': length, connection: 'close' }
  const lines = Object.entries(all).flatMap(([name, value]) => [value].flat().map((each) => `${name}: ${each}\r\n`))
  return `HTTP/1.1 ${status} ${title}\r\n${lines.join('')}\r\n${page}`
}

function pageOf({ title, text }: GatewayRefusal): string {
  return `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${title}</title><style>:root{color-scheme:light dark}body{font:1.1rem/1.5 system-ui;max-width:32rem;margin:20vh auto;padding:0 1rem}</style>
<h1>${title}</h1><p>${text}</p></html>
`
}
