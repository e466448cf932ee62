import type { EventEmitter } from 'node:events'
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2'

export type StreamListener = (
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  flags: number,
  rawHeaders: string[],
) => void

/**
 * Calls the listener for each request to an HTTP/2 server or session that can still be answered. Node.js announces a stream one tick after
 * it has arrived. By then, the client may have reset it or ended the connection, and `respond` would throw.
 */
export function acceptStreams(source: EventEmitter, listener: StreamListener): void {
  const onStream: StreamListener = (stream, headers, flags, rawHeaders) => {
    // Without a listener, a reset by the client would crash the process.
    stream.on('error', ignore)
    if (stream.closed || stream.destroyed) stream.destroy()
    else listener(stream, headers, flags, rawHeaders)
  }
  source.on('stream', onStream)
}

function ignore(): void {}
