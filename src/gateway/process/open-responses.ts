import type { Http2Session } from 'node:http2'
import type { Readable } from 'node:stream'
import { type Clock, delay } from '../../base/time.ts'
import type { GatewayRequest } from './host-headers.ts'
import { closeEmitter, type Response } from './response-page.ts'
import type { Traffic } from './traffic.ts'

/** A response is aborted if its client reads nothing for this long. */
const STALL_MS_MAX = 60_000
const CHECK_MS = 15_000
/**
 * Minimum number of bytes that counts as progress. A few bytes prove nothing, because an HTTP/2 connection still responds to pings while its
 * streams are stalled.
 */
const PROGRESS_BYTES_MIN = 1024
/**
 * Limits on how long and how much a client may keep uploading after the response has been sent. The time limit is shorter for HTTP/2, which
 * can stop an upload without losing the response.
 */
const LINGER_MS_MAX = { http1: 30_000, http2: 2_000 }
const LINGER_IDLE_MS = 5_000
const LINGER_BYTES_MAX = 256 * 1024 * 1024

/** During a shutdown, a response that takes this long is slow. */
const SLOW_MS = 1_000
const SLOW_CHECK_MS = 50

/** Records when a client's connection last made progress, and how many bytes had been written to it by then. */
interface Progress {
  bytes: number
  atMs: number
}

/** Tracks responses in progress. Aborts a response if its client stops reading, and stops uploads that are no longer consumed. */
export class OpenResponses {
  readonly #clock: Clock
  readonly #traffic: Pick<Traffic, 'cut'>
  readonly #open = new Map<Response, Progress | undefined>()
  #onEmpty: () => void = () => {}

  constructor({ clock, traffic }: { clock: Clock; traffic: Pick<Traffic, 'cut'> }) {
    this.#clock = clock
    this.#traffic = traffic
    clock.every(CHECK_MS, () => this.#abortStalled())
  }

  add(request: GatewayRequest, response: Response): void {
    this.#open.set(response, undefined)
    const output = closeEmitter(response)
    output.on('finish', () => this.#discardUpload(request))
    output.on('close', () => {
      this.#open.delete(response)
      if (this.#open.size === 0) this.#onEmpty()
    })
  }

  hasStreamOf(session: Http2Session): boolean {
    return this.#open.keys().some((each) => 'stream' in each && each.stream.session === session)
  }

  /** Resolves once all responses that were open at some moment have finished quickly, or at the time limit. */
  async untilNoneIsSlow(waitMsMax: number): Promise<void> {
    const clock = this.#clock
    const untilMs = clock.nowMs() + waitMsMax
    let watched = [...this.#open.keys()]
    let sinceMs = clock.nowMs()
    while (watched.some((response) => this.#open.has(response)) && clock.nowMs() < untilMs) {
      if (clock.nowMs() - sinceMs >= SLOW_MS) {
        watched = [...this.#open.keys()]
        sinceMs = clock.nowMs()
      }
      await delay(clock, SLOW_CHECK_MS)
    }
  }

  /**
   * Resolves when all responses are complete, aborting any that exceed the time limit.
   * @param downloadMsMax the limit for responses that have begun
   */
  async finish(waitMsMax: number, downloadMsMax = waitMsMax): Promise<void> {
    if (this.#open.size === 0) return
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#clock.after(waitMsMax, resolve)
    const downloads = this.#clock.every(downloadMsMax, () => {
      for (const response of this.#open.keys()) if (response.headersSent) this.#abort(response, 'the gateway stopped')
    })
    this.#onEmpty = resolve
    await promise
    downloads.cancel()
    timer.cancel()
    for (const response of this.#open.keys()) this.#abort(response, 'the gateway stopped')
  }

  /**
   * Reads and discards the rest of an upload for a while before resetting it. This is needed because browsers show a response only after their
   * upload has finished.
   */
  #discardUpload(request: GatewayRequest): void {
    if (request.complete || ('stream' in request && request.stream.endAfterHeaders)) return
    const stop = (): void => {
      if ('stream' in request) request.stream.close()
      else request.destroy()
    }
    let bytes = 0
    const upload: Readable = request
    upload.unpipe().resume()
    upload.on('data', (chunk: Buffer) => (bytes += chunk.length) > LINGER_BYTES_MAX && stop())
    const timer = this.#clock.after(LINGER_MS_MAX['stream' in request ? 'http2' : 'http1'], stop)
    let checkedBytes = 0
    const silence = this.#clock.every(LINGER_IDLE_MS, () => {
      if (bytes === checkedBytes) stop()
      checkedBytes = bytes
    })
    request.once('close', () => {
      timer.cancel()
      silence.cancel()
    })
  }

  /**
   * Aborts responses whose client has stopped reading. Progress is measured per connection, because a full buffer does not imply a stall, and
   * one HTTP/2 stream may be waiting for others.
   */
  #abortStalled(): void {
    const nowMs = this.#clock.nowMs()
    for (const [response, last] of this.#open) {
      const bytes = response.req.socket.bytesWritten
      if (response.writableLength === 0) this.#open.set(response, undefined)
      else if (!last || bytes - last.bytes >= PROGRESS_BYTES_MIN) this.#open.set(response, { bytes, atMs: nowMs })
      else if (nowMs - last.atMs >= STALL_MS_MAX) this.#abort(response, 'the client read nothing for a minute')
    }
  }

  #abort(response: Response, reason: string): void {
    this.#traffic.cut(response, reason)
    // Pass an error to `destroy`. Without an error, HTTP/2 would tell the client that the response is complete.
    response.destroy(new Error(reason))
  }
}
