import { TransportError } from '../../../src/base/errors.ts'
import { type Logger, silentLogger } from '../../../src/base/logging/log.ts'
import type { RpcConnectionNeeds, ServedCall } from '../../../src/rpc/call-types.ts'
import { type RpcConnection, createRpcConnection } from '../../../src/rpc/rpc-connection.ts'
import type { CallHeader } from '../../../src/rpc/call-header.ts'
import type { RpcChannel } from '../../../src/rpc/rpc-channel.ts'
import type { RawJson } from '../../../src/rpc/raw-json.ts'
import { ManualClock } from '../../support/manual-clock.ts'

export const CONTEXT = { traceId: '0123456789abcdef0123456789abcdef' }

/** An in-memory channel that delivers messages in a later microtask. */
export class PairChannel implements RpcChannel {
  readonly label: string
  readonly #closing = new AbortController()
  /** Messages that were sent. */
  readonly sent: Buffer[] = []
  other: PairChannel | undefined
  link: RpcConnection | undefined
  /** If set, sends fail with this error. */
  failure: TransportError | undefined
  bytesMax = Infinity
  /** If set, messages are held here instead of being delivered. */
  held: Buffer[] | undefined

  constructor(label: string) {
    this.label = label
  }

  get closed(): AbortSignal {
    return this.#closing.signal
  }

  send(payload: Uint8Array, rest?: Uint8Array): void {
    const message = Buffer.concat(rest ? [payload, rest] : [payload])
    if (this.closed.aborted) throw this.closed.reason
    if (this.failure) throw this.failure
    if (message.length > this.bytesMax) throw new TransportError('P2P_TRANSPORT_TOO_LARGE', 'too large')
    this.sent.push(message)
    if (this.held) this.held.push(message)
    else this.#deliver(message)
  }

  release(): void {
    const messages = this.held ?? []
    this.held = undefined
    for (const message of messages) this.#deliver(message)
  }

  /** Delivers a message as if the other end had sent it. */
  arrive(message: string | Buffer): void {
    this.link?.receive(Buffer.from(message))
  }

  close(reason = 'closed'): void {
    if (this.closed.aborted) return
    this.#closing.abort(new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', reason))
    this.other?.close(reason)
  }

  #deliver(message: Buffer): void {
    queueMicrotask(() => this.other?.arrive(message))
  }
}

export interface LinkPair {
  clock: ManualClock
  near: RpcConnection
  far: RpcConnection
  nearChannel: PairChannel
  farChannel: PairChannel
}

/** An incoming call and the promise of its response. */
export interface PromisedCall extends ServedCall {
  result: Promise<unknown>
}

/** Responds with the outcome of a promise. */
export function promised(
  serve: (method: string, params: RawJson | undefined, context: CallHeader) => PromisedCall,
): RpcConnectionNeeds['serve'] {
  return (method, params, context, reply) => {
    const call = serve(method, params, context)
    call.result.then(reply.resolve.bind(reply), reply.reject.bind(reply))
    return call
  }
}

/** Creates both ends of a link. `far` handles calls with `serve`. */
export function linkPair(
  serve: RpcConnectionNeeds['serve'],
  serveNear: RpcConnectionNeeds['serve'] = serve,
  farLog: Logger = silentLogger,
): LinkPair {
  const clock = new ManualClock()
  const nearChannel = new PairChannel('far end')
  const farChannel = new PairChannel('near end')
  nearChannel.other = farChannel
  farChannel.other = nearChannel
  const near = createRpcConnection({ clock, log: silentLogger, channel: nearChannel, serve: serveNear })
  const far = createRpcConnection({ clock, log: farLog, channel: farChannel, serve })
  nearChannel.link = near
  farChannel.link = far
  return { clock, near, far, nearChannel, farChannel }
}
