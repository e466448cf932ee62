import type { IncomingHttpHeaders } from 'node:http'
import type { Readable } from 'node:stream'
import type { Dispatcher } from 'undici'
import { closeEmitter, isGone, type Response } from './response-page.ts'
import { type ResponseFilter, ResponseRelay } from './response-relay.ts'
import type { Tunnel } from './tunnel.ts'

/** A single error object is reused, because capturing a stack trace for each aborted download would cost as much as the download itself. */
export const CLIENT_GONE = new Error('The client disconnected')

/** A request as sent to an instance. */
export interface InstanceRequest {
  method: string
  path: string
  /** Alternating names and values. */
  headers: string[]
  body: Readable | null
  /** Maximum time in milliseconds from the end of the request to the response headers. */
  headersTimeout: number
}

/** Sees a response as the instance sent it. */
export interface ResponseInspector {
  /** Whether to discard the response instead of forwarding it. */
  holds(status: number, headers: IncomingHttpHeaders): boolean
  onData(chunk: Buffer): void
}

export interface PassOptions {
  inspector: ResponseInspector | undefined
  filter: ResponseFilter | undefined
}

/**
 * Sends a request to an instance and streams the response to the client. Avoids a stream object per response, which would double the cost.
 * @returns whether the response was forwarded, once it is complete
 * @throws {Error} if the response is missing or incomplete
 */
export function passResponse(
  { client, port }: Pick<Tunnel, 'client' | 'port'>,
  request: InstanceRequest,
  response: Response,
  { inspector, filter }: PassOptions,
): Promise<boolean> {
  const { promise, resolve, reject } = Promise.withResolvers<boolean>()
  let isHeld = false
  /** Remaining bytes of the response, if it has a content length. */
  let left = Infinity
  /** Cleared when this request has finished, because the tunnel may then be carrying another request. */
  let controller: Dispatcher.DispatchController | undefined
  const source = { resume: () => controller?.resume(), abort: (error: Error) => controller?.abort(error) }
  const relay = new ResponseRelay(response, source, filter)
  const onClose = (): void => source.abort(CLIENT_GONE)
  const closing = closeEmitter(response)
  const end = (): void => {
    controller = undefined
    closing.off('close', onClose)
  }
  closing.on('close', onClose)
  client.dispatch(request, {
    onRequestStart(started) {
      controller = started
      if (isGone(response)) onClose()
    },
    onResponseStart(_controller, status, headers) {
      // Informational (1xx) responses are dropped.
      if (status < 200) return
      isHeld = inspector?.holds(status, headers as IncomingHttpHeaders) ?? false
      if (isHeld) return
      left = Number(headers['content-length'] ?? Infinity)
      relay.start(status, headers as IncomingHttpHeaders, port)
    },
    onResponseData(running, chunk) {
      if (isHeld) return
      inspector?.onData(chunk)
      left -= chunk.length
      // Do not pause after the last bytes. Pausing would delay the end-of-response event, and the response would look truncated if the
      // instance closed the connection in the meantime.
      if (!relay.write(chunk) && left > 0) running.pause()
    },
    onResponseEnd(_controller, trailers) {
      end()
      try {
        if (!isHeld) relay.end(trailers as IncomingHttpHeaders)
        resolve(!isHeld)
      } catch (error) {
        reject(error)
      }
    },
    onResponseError(_controller, error) {
      end()
      relay.fail()
      reject(error)
    },
  })
  return promise
}
