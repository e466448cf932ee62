import { Duplex } from 'node:stream'
import type { Clock } from '../../base/time.ts'
import {
  CHANNEL_WINDOW_BYTES,
  DATA_BYTES_MAX,
  FRAME_COST_BYTES,
  WINDOW_BYTES_MAX,
  WINDOW_BYTES_MIN,
} from './stream-limits.ts'

/** The first byte of a stream frame (docs/internals/transport.md#streams-and-relays). */
export const STREAM_FRAMES = { open: 1, accept: 2, data: 3, ack: 4, end: 5, reset: 6 } as const

/** Smaller amounts are acknowledged together with later data. */
const ACK_BYTES_MIN = WINDOW_BYTES_MIN / 4
/** Data counts as bulk, and is paced by the channel, once this many bytes are in flight. Below that, the link is keeping up. */
const LIGHT_BYTES_MAX = WINDOW_BYTES_MIN
/** How long a stream outlives its peer. Closing it discards the data that TLS has decrypted but not yet delivered. */
const LINGER_MS = 1_000
/** The most that a well-behaved sender has in flight on a stream with the minimum window. */
const SMALL_BYTES_MAX = WINDOW_BYTES_MIN + FRAME_COST_BYTES

/** The channel of a stream, with the byte counts that all its streams share. */
export interface StreamLink {
  readonly clock: Clock
  /** Unacknowledged bytes of all streams. */
  inFlight: number
  send(type: number, id: number, body?: Uint8Array, isBulk?: boolean): void
  /** Counts bytes that wait for a reader. @returns the state of the channel's and the node's buffers */
  buffer(change: number): 'free' | 'congested' | 'full'
}

/**
 * A byte stream inside a channel. Bytes are acknowledged when they are read, so a slow reader slows down the writer at the other end. The window
 * only bounds memory: it grows by what has been read. The channel around the stream and the connection inside it adapt to the link's rate.
 */
export class ChannelStream extends Duplex {
  readonly #link: StreamLink
  readonly #id: number
  #windowBytes = WINDOW_BYTES_MIN
  /** Bytes sent and not yet acknowledged. */
  #inFlight = 0
  readonly #accepted = Promise.withResolvers<void>()
  #unsent: { bytes: Buffer; done: () => void } | undefined
  readonly #unread: Uint8Array[] = []
  #unreadBytes = 0
  #unacknowledged = 0
  #isReading = false
  #hasPeerEnded = false
  #isPeerGone = false

  constructor(link: StreamLink, id: number) {
    super({ readableHighWaterMark: 1, writableHighWaterMark: WINDOW_BYTES_MIN })
    this.#link = link
    this.#id = id
    this.#accepted.promise.catch(() => {})
    // Users of the stream detect failures through the 'close' event.
    this.on('error', () => {})
  }

  /** Resolves when the peer accepts the stream, and rejects with the reason if the stream is closed first. */
  get accepted(): Promise<void> {
    return this.#accepted.promise
  }

  /** Accepts a stream that the peer opened. */
  accept(): void {
    if (!this.destroyed) this.#link.send(STREAM_FRAMES.accept, this.#id)
  }

  /** Handles a frame from the peer. Unknown types are ignored. */
  receive(type: number, body: Buffer): void {
    if (this.destroyed) return
    if (type === STREAM_FRAMES.data) this.#onData(body)
    else if (type === STREAM_FRAMES.ack) this.#onAck(body)
    else if (type === STREAM_FRAMES.accept) this.#accepted.resolve()
    else if (type === STREAM_FRAMES.reset) this.lose(new Error(body.toString('utf8', 0, 500)))
    else if (type === STREAM_FRAMES.end && !this.#hasPeerEnded) {
      this.#hasPeerEnded = true
      if (this.#unread.length === 0) this.push(null)
    }
  }

  /** Called when the other end is gone. If it finished writing first, its data can still be read. */
  lose(reason: Error): void {
    if (this.#isPeerGone) return
    this.#isPeerGone = true
    if (!this.#hasPeerEnded) {
      this.destroy(reason)
      return
    }
    const linger = (): void => void this.#link.clock.after(LINGER_MS, () => this.destroy())
    if (this.readableEnded) linger()
    else this.once('end', linger)
    this.#accepted.reject(reason)
    this.#flush()
  }

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    this.#unsent = { bytes, done }
    this.#flush()
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    this._write(Buffer.concat(chunks.map(({ chunk }) => chunk)), '', done)
  }

  override _final(done: () => void): void {
    if (!this.#isPeerGone) this.#link.send(STREAM_FRAMES.end, this.#id)
    done()
  }

  override _read(): void {
    this.#isReading = true
    while (this.#isReading && this.#unread.length > 0) {
      const bytes = this.#unread.shift() as Uint8Array
      this.#count(-(bytes.length + FRAME_COST_BYTES))
      this.#deliver(bytes)
      if (this.#hasPeerEnded && this.#unread.length === 0) this.push(null)
    }
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    const reason = error ?? new Error('the stream was closed')
    this.#accepted.reject(reason)
    this.#link.inFlight -= this.#inFlight
    this.#unread.length = 0
    this.#count(-this.#unreadBytes)
    // As with a TCP socket, closing without an error lets the peer read what was already sent.
    if (!error && !this.writableFinished) this._final(() => {})
    if (!this.#isPeerGone) this.#link.send(STREAM_FRAMES.reset, this.#id, Buffer.from(reason.message))
    done(error)
  }

  #flush(): void {
    const unsent = this.#unsent
    if (!unsent) return
    const link = this.#link
    while (unsent.bytes.length > 0 && !this.#isPeerGone) {
      const shared = this.#inFlight + CHANNEL_WINDOW_BYTES - link.inFlight
      const allowed = Math.max(WINDOW_BYTES_MIN, Math.min(this.#windowBytes, shared))
      const length = Math.min(unsent.bytes.length, DATA_BYTES_MAX, allowed - this.#inFlight)
      if (length <= 0) return
      this.#inFlight += length + FRAME_COST_BYTES
      link.inFlight += length + FRAME_COST_BYTES
      link.send(STREAM_FRAMES.data, this.#id, unsent.bytes.subarray(0, length), link.inFlight > LIGHT_BYTES_MAX)
      unsent.bytes = unsent.bytes.subarray(length)
    }
    this.#unsent = undefined
    unsent.done()
  }

  #onAck(body: Buffer): void {
    const bytes = body.length < 5 ? Number.POSITIVE_INFINITY : body.readUInt32BE(0)
    if (bytes > this.#inFlight) {
      this.destroy(new Error('invalid acknowledgement'))
      return
    }
    this.#link.inFlight -= bytes
    this.#inFlight -= bytes
    const isCongested = body[4] === 1
    this.#windowBytes = isCongested ? WINDOW_BYTES_MIN : Math.min(WINDOW_BYTES_MAX, this.#windowBytes + bytes)
    this.#flush()
  }

  #onData(body: Buffer): void {
    if (this.#hasPeerEnded || body.length === 0 || body.length > DATA_BYTES_MAX) this.destroy(new Error('invalid data'))
    else if (this.#isReading && this.#unread.length === 0) this.#deliver(body)
    else {
      this.#unread.push(Buffer.copyBytesFrom(body))
      const isFull = this.#count(body.length + FRAME_COST_BYTES) === 'full'
      if (this.#unreadBytes > (isFull ? SMALL_BYTES_MAX : WINDOW_BYTES_MAX + FRAME_COST_BYTES))
        this.destroy(new Error('too much data is waiting for a slow reader'))
    }
  }

  #deliver(bytes: Uint8Array): void {
    this.#unacknowledged += bytes.length + FRAME_COST_BYTES
    if (this.#unacknowledged >= ACK_BYTES_MIN) this.#acknowledge()
    // `push` can call `_read` synchronously, and that request must not be overwritten.
    this.#isReading = false
    if (this.push(bytes)) this.#isReading = true
  }

  #acknowledge(): void {
    if (this.destroyed || this.#isPeerGone) return
    const isCongested = this.#link.buffer(0) !== 'free'
    const ack = Buffer.allocUnsafe(5)
    ack.writeUInt32BE(this.#unacknowledged)
    ack[4] = Number(isCongested)
    this.#unacknowledged = 0
    this.#link.send(STREAM_FRAMES.ack, this.#id, ack)
  }

  #count(change: number): ReturnType<StreamLink['buffer']> {
    this.#unreadBytes += change
    return this.#link.buffer(change)
  }
}
