import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type IncomingHttpHeaders,
} from 'node:http2'
import type { Duplex, Readable } from 'node:stream'
import type { Clock, Timer } from '../../base/time.ts'
import { closeEmitter, isGone, type Response } from './response-page.ts'
import { RESPONSE_HEAD_BYTES_MAX, IDLE_MS_MAX } from './instance-client.ts'
import { CLIENT_GONE, type InstanceRequest, type PassOptions } from './pass-response.ts'
import { ResponseTimeout } from './refusals.ts'
import { ResponseRelay } from './response-relay.ts'
import type { Tunnel, TunnelStream } from './tunnel.ts'

const WINDOW_BYTES = 192 * 1024

const PROTOCOL_HINT = '--grpc needs a service that speaks HTTP/2 without TLS'

const sessions = new WeakMap<Duplex, ClientHttp2Session>()

/** Whether the tunnel has been used for HTTP/2. Such a tunnel cannot be reused for another protocol. */
export function speaksHttp2({ stream }: Pick<Tunnel, 'stream'>): boolean {
  return sessions.has(stream)
}

/**
 * Like {@link passResponse}, but uses HTTP/2 to the instance: both bodies stream concurrently and trailers are forwarded. A tunnel still carries
 * one request at a time, so calls are balanced and drained like any other request.
 */
export function passHttp2(
  clock: Clock,
  tunnel: Pick<Tunnel, 'stream' | 'port'>,
  request: InstanceRequest,
  response: Response,
  { inspector, filter }: PassOptions,
): Promise<boolean> {
  if (isGone(response)) return Promise.reject(CLIENT_GONE)
  const { promise, resolve, reject } = Promise.withResolvers<boolean>()
  const { body, headersTimeout } = request
  const stream = sessionOn(tunnel.stream).request(requestHeaders(request), { endStream: !body })
  let state: 'waiting' | 'held' | 'passing' | 'over' = 'waiting'
  let trailers: IncomingHttpHeaders | undefined
  let timer: Timer | undefined

  const finish = (error?: Error): void => {
    if (state === 'over') return
    const isPassed = state === 'passing'
    state = 'over'
    timer?.cancel()
    closeEmitter(response).off('close', onGone)
    body?.unpipe(stream)
    try {
      if (error) throw error
      if (isPassed) relay.end(trailers)
      resolve(isPassed)
    } catch (failure) {
      relay.fail()
      reject(failure)
    }
    cancel(stream)
  }
  const onGone = (): void => finish(CLIENT_GONE)
  const relay = new ResponseRelay(response, { resume: () => stream.resume(), abort: finish }, filter)
  const awaitResponse = (): void => {
    if (state === 'waiting') timer = clock.after(headersTimeout, () => finish(new ResponseTimeout()))
  }

  closeEmitter(response).on('close', onGone)
  stream.setTimeout(IDLE_MS_MAX, () => finish(new Error('the instance and its client sent nothing for an hour')))
  stream.on('response', (headers, flags) => {
    if (state !== 'waiting') return
    timer?.cancel()
    const status = Number(headers[':status'])
    state = inspector?.holds(status, headers) ? 'held' : 'passing'
    if (state === 'passing') relay.start(status, withoutStatus(headers), tunnel.port)
    // gRPC's "trailers only" response must remain a single frame.
    if (flags & constants.NGHTTP2_FLAG_END_STREAM) finish()
    // Subscribe only after the headers have been forwarded. Otherwise data that arrives together with the headers would be emitted first.
    stream.on('data', (chunk: Buffer) => {
      if (state !== 'passing') return
      inspector?.onData(chunk)
      if (!relay.write(chunk)) stream.pause()
    })
  })
  stream.on('trailers', (sent: IncomingHttpHeaders) => (trailers = sent))
  const onEnd = (): void => {
    const isComplete = state !== 'waiting' && (trailers !== undefined || (!stream.rstCode && !tunnel.stream.closed))
    finish(
      isComplete
        ? undefined
        : new Error(`the instance ended the stream early${state === 'waiting' ? `; ${PROTOCOL_HINT}` : ''}`),
    )
  }
  stream
    .on('end', onEnd)
    .on('close', onEnd)
    .on('error', (error) => {
      finish(state === 'waiting' ? new Error(`${error.message}; ${PROTOCOL_HINT}`) : error)
    })
  if (body) sendBody(body, stream, awaitResponse, finish)
  else awaitResponse()
  return promise
}

function sendBody(body: Readable, stream: ClientHttp2Stream, onEnd: () => void, onError: (error: Error) => void): void {
  body.on('end', onEnd).on('error', onError)
  body.on('close', () => body.readableEnded || onError(CLIENT_GONE))
  body.pipe(stream)
}

/** Resets a stream that is still open. `close` is not used, because it would end the request first and make a partial upload look complete. */
function cancel(stream: ClientHttp2Stream): void {
  if (stream.writableEnded) stream.close(stream.readableEnded ? constants.NGHTTP2_NO_ERROR : constants.NGHTTP2_CANCEL)
  else stream.destroy(CLIENT_GONE)
  stream.resume()
}

function sessionOn(tunnel: TunnelStream): ClientHttp2Session {
  const known = sessions.get(tunnel)
  if (known) return known
  const session = connect('http://instance', {
    createConnection: () => tunnel,
    settings: { enablePush: false, initialWindowSize: WINDOW_BYTES, maxHeaderListSize: RESPONSE_HEAD_BYTES_MAX },
  })
  session.once('connect', () => session.destroyed || session.setLocalWindowSize(WINDOW_BYTES))
  // The error is also emitted on the session's stream.
  session.on('error', () => {})
  session.once('close', () => tunnel.close())
  sessions.set(tunnel, session)
  return session
}

function requestHeaders({ method, path, headers }: InstanceRequest): Record<string, string | string[]> {
  const all: Record<string, string | string[]> = Object.create(null)
  Object.assign(all, { ':method': method, ':path': path, ':scheme': 'http', te: 'trailers' })
  for (let at = 0; at < headers.length; at += 2) {
    const name = headers[at] === 'host' ? ':authority' : (headers[at] as string)
    const value = headers[at + 1] as string
    all[name] = name in all ? [all[name] ?? [], value].flat() : value
  }
  return all
}

function withoutStatus({ ':status': _status, ...headers }: IncomingHttpHeaders): IncomingHttpHeaders {
  return headers
}
