import { formatBytes } from '../../base/binary/bytes.ts'
import { parseJsonValue } from '../../base/store/control-store.ts'
import { messageOf, TransportError } from '../../base/errors.ts'
import { type ByteSink, FrameWriter } from '../../base/binary/frame-writer.ts'
import { FRAME_HEADER_BYTES, FrameParser } from '../../base/binary/frames.ts'
import type { RpcChannel } from '../../rpc/index.ts'

/** Maximum frame size. It matches the limit between nodes, so that any message can be forwarded. */
export const FRAME_BYTES_MAX = 8 * 1024 * 1024
const SEND_QUEUE_BYTES_MAX = 32 * 1024 * 1024
/** Frame kinds. A frame carries either an RPC message or a control message (a command or report, as JSON). */
const CALL = 1
const CONTROL = 2

/** Transports bytes over a socket or a thread's message port. */
export interface BytePipe extends ByteSink {
  /** Closes the pipe after everything written has been sent. */
  close(): void
}

export interface ChildChannelNeeds {
  label: string
  pipe: BytePipe
  /** The payload is valid only until this callback returns. */
  onCall(payload: Uint8Array): void
  onControl(message: unknown): void
}

/**
 * The channel between a node and a service's process or thread. It carries calls, commands and reports. Messages sent from the same callback
 * are batched into a few writes.
 */
export class ChildChannel implements RpcChannel {
  readonly label: string
  readonly #pipe: BytePipe
  readonly #parser: FrameParser
  readonly #closed = new AbortController()
  readonly #writer: FrameWriter
  /** Control messages queued since the last write to the pipe. */
  #unsent: object[] | undefined

  constructor(needs: ChildChannelNeeds) {
    this.label = needs.label
    this.#pipe = needs.pipe
    this.#writer = new FrameWriter({
      write: (bytes, done) => {
        this.#unsent = undefined
        if (!this.#closed.signal.aborted) needs.pipe.write(bytes, done)
      },
    })
    this.#parser = new FrameParser(FRAME_BYTES_MAX, (kind, payload) => {
      if (this.#closed.signal.aborted) return
      if (kind === CALL) needs.onCall(payload)
      else if (kind === CONTROL) needs.onControl(parseJsonValue(payload))
    })
  }

  get closed(): AbortSignal {
    return this.#closed.signal
  }

  send(payload: Uint8Array, rest?: Uint8Array): void {
    this.#checkCapacity(payload.length + (rest?.length ?? 0))
    this.#writer.write(CALL, payload, rest)
  }

  /** @throws the same errors as `send` */
  sendControl(message: object): void {
    const payload = Buffer.from(JSON.stringify(message))
    this.#checkCapacity(payload.length)
    this.#unsent ??= []
    this.#unsent.push(message)
    this.#writer.write(CONTROL, payload)
  }

  /** Control messages that have not been written yet. They are needed if the process has to exit immediately. */
  get unsent(): readonly object[] {
    return this.#unsent ?? []
  }

  close(reason = 'closed locally'): void {
    if (this.#closed.signal.aborted) return
    this.flush()
    this.ended(reason)
    this.#pipe.close()
  }

  /** Processes bytes from the pipe. An invalid frame closes the channel. */
  receive(bytes: Buffer): void {
    try {
      this.#parser.push(bytes)
    } catch (error) {
      this.close(messageOf(error))
    }
  }

  /** Called when the pipe has closed. */
  ended(reason: string): void {
    if (this.#closed.signal.aborted) return
    const message = `Connection to ${this.label} is closed: ${reason}`
    this.#closed.abort(new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', message, { peer: this.label, reason }))
  }

  /** Writes all buffered data. A thread must call this before it exits. */
  readonly flush = (): void => this.#writer.drain()

  #checkCapacity(bytes: number): void {
    if (this.#closed.signal.aborted) throw this.#closed.signal.reason
    if (bytes > FRAME_BYTES_MAX) throw this.#tooLarge(bytes)
    const queued = this.#writer.backlogBytes
    if (queued + FRAME_HEADER_BYTES + bytes > SEND_QUEUE_BYTES_MAX) throw this.#overloaded(queued)
  }

  #tooLarge(bytes: number): TransportError {
    const message = `Message to ${this.label} is too large: ${formatBytes(bytes)} exceeds the limit of ${formatBytes(FRAME_BYTES_MAX)}. Split it up or use a stream.`
    return new TransportError('P2P_TRANSPORT_TOO_LARGE', message, { bytes, max: FRAME_BYTES_MAX })
  }

  #overloaded(queued: number): TransportError {
    const message = `${this.label} is reading too slowly: ${formatBytes(queued)} of data is already queued. Send less data or try again later.`
    return new TransportError('P2P_TRANSPORT_OVERLOADED', message, { peer: this.label, queued })
  }
}
