import { Transform, type TransformCallback } from 'node:stream'
import type { Clock, Timer } from '../../base/time.ts'

/** Idle timeout while a client sends a body. */
const IDLE_MS_MAX = 60_000

/** Why a client's body could not be forwarded completely. */
export type BodyFault = 'too-large' | 'too-many-fields' | 'silent'

/** A request body being forwarded to an instance. It fails if it is too large or the client stops sending. */
export class RequestBody extends Transform {
  fault: BodyFault | undefined
  readonly #clock: Clock
  readonly #bytesMax: number
  readonly #idleMsMax: number
  readonly #hasTooManyFields: ((chunk: Buffer) => boolean) | undefined
  /** Bytes received so far. */
  bytes = 0
  /** When its last byte was received. */
  endedMs: number | undefined
  #lastMs: number
  readonly #timer: Timer

  constructor(
    clock: Clock,
    bytesMax = Infinity,
    silenceMsMax = IDLE_MS_MAX,
    hasTooManyFields?: (chunk: Buffer) => boolean,
  ) {
    super()
    this.#clock = clock
    this.#bytesMax = bytesMax
    this.#idleMsMax = silenceMsMax
    this.#hasTooManyFields = hasTooManyFields
    this.#lastMs = clock.nowMs()
    this.#timer = clock.every(IDLE_MS_MAX / 4, () => this.#checkIdle())
  }

  override _transform(chunk: Buffer, _encoding: BufferEncoding, done: TransformCallback): void {
    this.#lastMs = this.#clock.nowMs()
    this.bytes += chunk.length
    if (this.bytes > this.#bytesMax) this.#fail('too-large')
    else if (this.#hasTooManyFields?.(chunk)) this.#fail('too-many-fields')
    else done(null, chunk)
  }

  override _flush(done: TransformCallback): void {
    this.endedMs = this.#clock.nowMs()
    done()
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#timer.cancel()
    done(error)
  }

  #checkIdle(): void {
    // The client does not count as idle while the gateway is waiting for the instance to read buffered data.
    if (this.readableLength > 0 || this.writableEnded) this.#lastMs = this.#clock.nowMs()
    else if (this.#clock.nowMs() - this.#lastMs >= this.#idleMsMax) this.#fail('silent')
  }

  #fail(fault: BodyFault): void {
    this.fault = fault
    this.destroy(new Error(fault === 'silent' ? 'The client sent nothing for a minute' : 'The body is too large'))
  }
}
