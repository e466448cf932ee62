import { codeOf } from '../base/errors.ts'
import type { Reply, RpcConnectionNeeds, ServedCall } from './call-types.ts'
import { DeadlineTimer } from './deadline-timer.ts'
import { errorText } from './jsonrpc/index.ts'
import { isStream, RawJson, textOf } from './raw-json.ts'
import type { CallHeader, ReceivedHeader } from './call-header.ts'
import { CallTable } from './call-table.ts'
import { cancelledError, idleTimeoutError, overloadedError, tooManyStreams } from './connection-errors.ts'
import { CALLS_PER_CONNECTION_MAX, CONNECTION_WINDOW_BYTES, STREAMS_PER_CONNECTION_MAX } from './connection-limits.ts'
import { streamMessage } from './rpc-message.ts'
import type { MessageWriter } from './message-writer.ts'
import { OutgoingStream, type StreamSink } from './outgoing-stream.ts'
import { notSent, sendOrClose } from './send-or-close.ts'

/** Receives the outcome of a call. */
interface Responder {
  answered(serving: IncomingCall, value: unknown): void
  failed(serving: IncomingCall, error: unknown): void
}

/** An incoming call in progress. */
class IncomingCall implements Reply {
  readonly id: number
  readonly method: string
  readonly traceId: string
  readonly idleMs: number
  /** Undefined until the call has been started. */
  call: ServedCall | undefined
  /** Idle deadline of a stream. The deadline of a non-streaming call is enforced by the code that runs the call. */
  deadlineMs = Infinity
  stream: OutgoingStream | undefined
  readonly #responder: Responder

  constructor(answers: Responder, id: number, method: string, { traceId, timeoutMs }: CallHeader) {
    this.#responder = answers
    this.id = id
    this.method = method
    this.traceId = traceId
    this.idleMs = timeoutMs
  }

  resolve(value: unknown): void {
    this.#responder.answered(this, value)
  }

  reject(error: unknown): void {
    this.#responder.failed(this, error)
  }
}

/** Handles the incoming calls of a connection. */
export class IncomingCalls implements Responder {
  readonly #needs: RpcConnectionNeeds
  readonly #writer: MessageWriter
  readonly #serving = new CallTable<IncomingCall>()
  readonly #timer: DeadlineTimer
  #streams = 0
  /** Flow control cost, in bytes, of the items that have been sent but not yet acknowledged. */
  #unconfirmed = 0

  constructor(needs: RpcConnectionNeeds, writer: MessageWriter) {
    this.#needs = needs
    this.#writer = writer
    this.#timer = new DeadlineTimer(needs.clock, (nowMs) => this.#endIdle(nowMs))
  }

  get size(): number {
    return this.#serving.size
  }

  /** @param nowMs time of arrival */
  serve(id: number, method: string, params: RawJson | undefined, received: CallHeader, nowMs: number): void {
    // Ignore a request that reuses the ID of an open call, because the responses would be ambiguous.
    if (this.#serving.get(id)) return
    const isFull = this.#serving.size >= CALLS_PER_CONNECTION_MAX
    const serving = new IncomingCall(this, id, method, received)
    // Nothing else references this object, so add the deadline in place instead of copying it.
    const context = received as ReceivedHeader
    context.deadlineMs = nowMs + received.timeoutMs
    this.#serving.add(serving)
    try {
      if (isFull) throw overloadedError(method, 'from this caller')
      serving.call = this.#needs.serve(method, params, context, serving)
    } catch (error) {
      this.failed(serving, error)
    }
  }

  answered(serving: IncomingCall, value: unknown): void {
    if (isStream(value)) void this.#stream(serving, value)
    else this.#respond(serving, value)
  }

  failed(serving: IncomingCall, error: unknown): void {
    this.#serving.delete(serving.id)
    this.#sendError(serving.id, error, serving.traceId)
  }

  cancel(id: number): void {
    const serving = this.#serving.get(id)
    if (serving) this.#cancel(serving, cancelledError(serving.method))
  }

  takeCredit(id: number, bytes: number): void {
    const serving = this.#serving.get(id)
    if (!serving?.stream) return
    this.#touch(serving)
    serving.stream.grant(bytes)
  }

  confirm(bytes: number): void {
    this.#unconfirmed = Math.max(0, this.#unconfirmed - bytes)
    if (this.#streams === 0) return
    for (const { stream } of this.#serving.list()) stream?.onCapacity()
  }

  /** Cancels all calls, because their responses can no longer be delivered. */
  end(): void {
    this.#timer.stop()
    for (const serving of this.#serving.list()) this.#cancel(serving, cancelledError(serving.method))
    this.#serving.clear()
  }

  #cancel({ call, stream }: IncomingCall, reason: Error): void {
    stream?.cancel(reason)
    call?.cancel(reason)
  }

  #respond(serving: IncomingCall, value: unknown): void {
    const { id, method, traceId } = serving
    let result: RawJson
    try {
      result = value instanceof RawJson ? value : new RawJson(textOf(method, value))
    } catch (error) {
      this.failed(serving, error)
      return
    }
    this.#serving.delete(id)
    const { channel } = this.#needs
    try {
      if (!channel.closed.aborted) this.#writer.result(id, result)
    } catch (error) {
      // Full lanes mean that the link is slow. Only this call fails, since a small message can still be sent.
      const isLinkBusy = codeOf(error) === 'P2P_TRANSPORT_OVERLOADED' && channel.lanes?.isEmpty() === false
      if (isLinkBusy || notSent(channel, error).code === 'P2P_TRANSPORT_TOO_LARGE') this.#sendError(id, error, traceId)
    }
  }

  /** Never rejects. */
  async #stream(serving: IncomingCall, items: AsyncIterable<unknown>): Promise<void> {
    const { id, method } = serving
    if (this.#streams >= STREAMS_PER_CONNECTION_MAX || !this.#serving.get(id)) {
      const reason = tooManyStreams(method, this.#needs.channel.label)
      // A synchronous method responds before `serving.call` is set, so close its stream here.
      items[Symbol.asyncIterator]()
        .return?.()
        ?.then(undefined, () => {})
      serving.call?.cancel(reason)
      this.failed(serving, reason)
      return
    }
    this.#streams++
    serving.stream = new OutgoingStream(id, method, this.#sinkOf(serving))
    this.#touch(serving)
    this.#timer.note(serving.deadlineMs)
    this.#send(streamMessage(id))
    try {
      await serving.stream.send(items)
      this.#respond(serving, null)
    } catch (error) {
      this.failed(serving, error)
    }
    this.#streams--
  }

  #sinkOf(serving: IncomingCall): StreamSink {
    const { id } = serving
    const { lanes } = this.#needs.channel
    const onDrained = (): void => {
      this.#touch(serving)
      serving.stream?.onCapacity()
    }
    return {
      hasRoom: () => this.#unconfirmed < CONNECTION_WINDOW_BYTES && !lanes?.isFull('rpc', id),
      sendItem: (cost, message, rest) => {
        this.#writer.send(message, rest, id)
        this.#unconfirmed += cost
        this.#touch(serving)
        if (lanes?.isFull('rpc', id)) lanes.whenDrained('rpc', id, onDrained)
      },
    }
  }

  #touch(serving: IncomingCall): void {
    serving.deadlineMs = this.#needs.clock.nowMs() + serving.idleMs
  }

  #endIdle(nowMs: number): number {
    let nextMs = Infinity
    for (const serving of this.#serving.list()) {
      // A stream is not idle while it waits for a slow link.
      if (serving.deadlineMs <= nowMs && this.#needs.channel.lanes?.isSending('rpc', serving.id)) this.#touch(serving)
      if (serving.deadlineMs <= nowMs) {
        serving.deadlineMs = Infinity
        this.#cancel(serving, idleTimeoutError(serving.method, serving.idleMs))
      } else if (serving.deadlineMs < nextMs) nextMs = serving.deadlineMs
    }
    return nextMs
  }

  #sendError(id: number, error: unknown, traceId: string): void {
    const message = Buffer.from(errorText('2.0', id, error, traceId))
    sendOrClose(this.#needs.channel, () => this.#writer.sendInOrder(id, message))
  }

  #send(message: Uint8Array): void {
    sendOrClose(this.#needs.channel, () => this.#writer.send(message))
  }
}
