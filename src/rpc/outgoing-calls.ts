import { messageOf, RpcError } from '../base/errors.ts'
import type { OutgoingRequest, Reply, RpcConnectionNeeds } from './call-types.ts'
import { DeadlineTimer } from './deadline-timer.ts'
import { errorFromRpcObject } from './jsonrpc/index.ts'
import { RawJson } from './raw-json.ts'
import type { Cancellation } from './cancellation.ts'
import { CallTable } from './call-table.ts'
import { IncomingStream } from './incoming-stream.ts'
import type { RawItem } from './raw-item.ts'
import {
  cancelledError,
  closedError,
  deadlineExceededError,
  idleTimeoutError,
  overloadedError,
  tooManyStreams,
} from './connection-errors.ts'
import {
  CALLS_PER_CONNECTION_MAX,
  CONFIRM_BYTES,
  CONNECTION_CREDIT_BYTES_MAX,
  STREAM_CREDIT_BYTES,
  STREAM_CREDIT_BYTES_MAX,
  STREAM_ITEM_BYTES_MAX,
  STREAMS_PER_CONNECTION_MAX,
} from './connection-limits.ts'
import { cancelMessage, confirmMessage, creditMessage } from './rpc-message.ts'
import { type MessageWriter, requestLane } from './message-writer.ts'
import { sendOrClose } from './send-or-close.ts'

/** A call that is awaiting its response, or whose stream is being read. */
interface Pending {
  readonly id: number
  readonly method: string
  readonly reply: Reply
  readonly signal: AbortSignal | undefined
  readonly cancellation: Cancellation | undefined
  /** Listener attached to `signal` and `cancellation`; undefined if the call has neither. */
  onAbort: (() => void) | undefined
  /** The response deadline or, for a stream, the idle deadline. */
  deadlineMs: number
  readonly idleMs: number
  readonly lane: number
  readonly waitsForTransfer: boolean
  /** Whether the request was still waiting for the link when that was last checked. Tracked only if `waitsForTransfer` is set. */
  wasSending: boolean
  reading: Reading | undefined
}

/** A stream that is being read. */
interface Reading {
  readonly stream: IncomingStream
  /** Flow control credit granted in addition to the initial credit, in bytes. */
  readonly extraCredit: number
  /** Flow control cost of the items that have been read since the sender last received new credit. */
  taken: number
  /** When the sender last received new credit. */
  creditedMs: number
}

/** Handles the outgoing calls of a connection. */
export class OutgoingCalls {
  readonly #needs: RpcConnectionNeeds
  readonly #writer: MessageWriter
  readonly #pending = new CallTable<Pending>()
  readonly #timer: DeadlineTimer
  #nextId = 1
  #streams = 0
  /** Total flow control credit granted to all streams in addition to their initial credit. */
  #extraCredit = 0
  /** Flow control cost of the items that have been received but not yet acknowledged. */
  #toConfirm = 0

  constructor(needs: RpcConnectionNeeds, writer: MessageWriter) {
    this.#needs = needs
    this.#writer = writer
    this.#timer = new DeadlineTimer(needs.clock, (nowMs) => this.#endExpired(nowMs))
  }

  get size(): number {
    return this.#pending.size
  }

  /** Never throws. */
  begin(call: OutgoingRequest, reply: Reply): void {
    try {
      this.#begin(call, reply)
    } catch (error) {
      reply.reject(error)
    }
  }

  #begin(call: OutgoingRequest, reply: Reply): void {
    const { method, deadlineMs, signal, cancellation, context } = call
    const { channel, clock } = this.#needs
    const timeoutMs = deadlineMs - clock.nowMs()
    if (timeoutMs <= 0) throw deadlineExceededError(method, channel.label)
    if (signal?.aborted || cancellation?.reason) throw cancelledError(method, channel.label)
    if (channel.closed.aborted) throw closedError(channel.label, channel.closed.reason)
    if (this.#pending.size >= CALLS_PER_CONNECTION_MAX) throw overloadedError(method, `to ${channel.label}`)
    const id = this.#nextId++
    // This throws if the channel is closed or full, so register the call only after the request has been written.
    this.#writer.request({ id, method, params: paramsOf(call), timeoutMs, context, isOrdered: call.isOrdered })
    const lane = requestLane(id, call.isOrdered)
    const waitsForTransfer = call.waitsForTransfer === true
    const pending: Pending = {
      id,
      method,
      reply,
      signal,
      cancellation,
      onAbort: undefined,
      deadlineMs,
      idleMs: timeoutMs,
      lane,
      waitsForTransfer,
      wasSending: waitsForTransfer && channel.lanes?.isSending('rpc', lane) === true,
      reading: undefined,
    }
    if (signal || cancellation) {
      const onAbort = (): void => this.#giveUp(id, cancelledError(method, channel.label))
      pending.onAbort = onAbort
      signal?.addEventListener('abort', onAbort, { once: true })
      cancellation?.listen(onAbort)
    }
    this.#pending.add(pending)
    this.#timer.note(deadlineMs)
  }

  /** Fails all calls from this ID onwards, because their requests were not sent. */
  failFrom(first: number, error: unknown): void {
    for (let id = first; id < this.#nextId; id++) this.#fail(id, error)
  }

  /** Handles a response, which also marks the end of a stream. Responses after the deadline are ignored. */
  answered(id: number, result: RawJson): void {
    const pending = this.#take(id)
    if (pending?.reading) pending.reading.stream.finish()
    else pending?.reply.resolve(result)
  }

  /** @param error the response's error object */
  failed(id: number, error: unknown): void {
    if (this.#pending.get(id)) this.#fail(id, errorFromRpcObject(error, this.#needs.channel.label))
  }

  beginStream(id: number): void {
    const pending = this.#pending.get(id)
    if (!pending || pending.reading) return
    if (this.#streams >= STREAMS_PER_CONNECTION_MAX) {
      this.#giveUp(id, tooManyStreams(pending.method, this.#needs.channel.label))
      return
    }
    const stream = new IncomingStream({
      taken: (cost) => this.#noteTaken(id, cost),
      abandon: () => {
        if (this.#take(id)) this.#send(cancelMessage(id))
      },
    })
    const left = CONNECTION_CREDIT_BYTES_MAX - this.#extraCredit
    const extraCredit = Math.min(STREAM_CREDIT_BYTES_MAX - STREAM_CREDIT_BYTES, left)
    pending.reading = { stream, extraCredit, taken: 0, creditedMs: this.#needs.clock.nowMs() }
    this.#streams++
    this.#extraCredit += extraCredit
    this.#touch(pending)
    if (extraCredit > 0) this.#send(creditMessage(id, extraCredit))
    pending.reply.resolve(stream)
  }

  takeItem(id: number, item: RawItem): void {
    this.#confirm(item.cost)
    const pending = this.#pending.get(id)
    if (!pending?.reading) return
    this.#touch(pending)
    const { stream } = pending.reading
    stream.push(item.kept())
    if (stream.unread <= STREAM_CREDIT_BYTES_MAX + STREAM_ITEM_BYTES_MAX) return
    const { label } = this.#needs.channel
    const message = `${label} exceeded its flow control credit for the stream of ${pending.method}`
    this.#giveUp(id, new RpcError('P2P_RPC_INTERNAL', message, { method: pending.method }))
  }

  /** Fails every call as if the channel had closed. */
  end(reason: unknown): void {
    this.#timer.stop()
    if (this.#pending.size === 0) return
    const failure = closedError(this.#needs.channel.label, reason)
    for (const { id } of this.#pending.list()) this.#fail(id, failure)
  }

  #take(id: number): Pending | undefined {
    const pending = this.#pending.get(id)
    if (!pending) return undefined
    this.#pending.delete(id)
    if (pending.onAbort) {
      pending.signal?.removeEventListener('abort', pending.onAbort)
      pending.cancellation?.unsubscribe(pending.onAbort)
    }
    if (pending.reading) {
      this.#streams--
      this.#extraCredit -= pending.reading.extraCredit
    }
    return pending
  }

  #fail(id: number, error: unknown): void {
    const pending = this.#take(id)
    if (pending?.reading) pending.reading.stream.fail(error)
    else pending?.reply.reject(error)
  }

  /** Fails a call locally and cancels it at the other end. */
  #giveUp(id: number, error: unknown): void {
    const pending = this.#pending.get(id)
    if (!pending) return
    this.#fail(id, error)
    // The request may still be waiting in its lane, and its cancellation must not arrive first.
    sendOrClose(this.#needs.channel, () => this.#writer.sendInOrder(pending.lane, cancelMessage(id)))
  }

  #noteTaken(id: number, cost: number): void {
    const pending = this.#pending.get(id)
    if (!pending?.reading) return
    this.#touch(pending)
    const { reading } = pending
    reading.taken += cost
    // Credit also shows the sender that a slow reader is making progress, so it is sent well within the idle timeout.
    const nowMs = pending.deadlineMs - pending.idleMs
    const isDue = nowMs - reading.creditedMs >= pending.idleMs / 4
    if (!isDue && reading.taken < (STREAM_CREDIT_BYTES + reading.extraCredit) / 4) return
    reading.creditedMs = nowMs
    this.#send(creditMessage(id, reading.taken))
    reading.taken = 0
  }

  #confirm(cost: number): void {
    this.#toConfirm += cost
    if (this.#toConfirm < CONFIRM_BYTES) return
    this.#send(confirmMessage(this.#toConfirm))
    this.#toConfirm = 0
  }

  #touch(pending: Pending): void {
    pending.deadlineMs = this.#needs.clock.nowMs() + pending.idleMs
  }

  /** Grants another timeout period if the call's own data is in transit. A request that was sent during the last period also gets one. */
  #extendIfTransferring(pending: Pending): void {
    const { lanes } = this.#needs.channel
    if (!lanes || !(pending.reading || pending.waitsForTransfer)) return
    if (pending.wasSending || lanes.isReceiving('rpc', pending.id)) this.#touch(pending)
    pending.wasSending &&= lanes.isSending('rpc', pending.lane)
  }

  #endExpired(nowMs: number): number {
    let nextMs = Infinity
    for (const pending of this.#pending.list()) {
      const { id } = pending
      if (pending.deadlineMs <= nowMs) this.#extendIfTransferring(pending)
      if (pending.deadlineMs > nowMs) {
        if (pending.deadlineMs < nextMs) nextMs = pending.deadlineMs
      } else if (pending.reading) this.#giveUp(id, idleTimeoutError(pending.method, pending.idleMs))
      // The other end enforces the same deadline, so no cancellation is needed.
      else this.#fail(id, deadlineExceededError(pending.method, this.#needs.channel.label))
    }
    return nextMs
  }

  #send(message: Uint8Array): void {
    sendOrClose(this.#needs.channel, () => this.#writer.send(message))
  }
}

function paramsOf({ method, params }: OutgoingRequest): RawJson | undefined {
  if (params === undefined || params instanceof RawJson) return params
  try {
    return new RawJson(JSON.stringify(params))
  } catch (error) {
    throw new RpcError(
      'P2P_RPC_INVALID_PARAMS',
      `${method}: the parameters cannot be serialised as JSON: ${messageOf(error)}`,
      {
        method,
      },
    )
  }
}
