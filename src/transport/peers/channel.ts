import { formatBytes } from '../../base/bytes.ts'
import { messageOf, TransportError } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/identity.ts'
import { FRAME_KINDS, type FrameKind, type PeerChannel } from '../../base/peer.ts'
import type { Clock } from '../../base/time.ts'
import { FrameWriter } from '../../base/frame-writer.ts'
import { FRAME_HEADER_BYTES, FrameParser } from '../../base/frames.ts'
import { type Pingable, type SessionPatience, SessionProbe } from '../session-probe.ts'
import type { Carrier } from './carriers/carrier.ts'
import { FramePings } from './frame-pings.ts'
import type { TurnShare } from '../turn-share.ts'

export interface ChannelLimits {
  /** Maximum payload of one frame. */
  frameBytesMax: number
  /** Frames not yet taken by the peer; beyond it `send` throws P2P_TRANSPORT_OVERLOADED. */
  sendQueueBytesMax: number
  /** A channel that was silent for this long counts as dead. */
  patience: SessionPatience
  /** Time a closing channel has to deliver the frames already sent. */
  closeGraceMs: number
}

export interface ChannelParts {
  carrier: Carrier
  peer: NodeIdentity
  peerSerial: string
  remoteAddress: string
  dialled: boolean
  clock: Clock
  limits: ChannelLimits
  /** The peer's share of this node's attention, for all its channels together. */
  share: TurnShare
  /** Called for every frame; must not throw. */
  onFrame: (channel: Channel, kind: number, payload: Uint8Array) => void
}

/** Kind of the empty frame with which a side says that it sends nothing new on this channel. */
export const RELEASE_KIND = 0
/** Bytes in the middle of a large frame are only copied: so many of them take as long as one of a frame that is handled. */
const COPIED_COST = 16
/** Room for pings and pongs beyond a full queue. */
const SIGNAL_BYTES_MAX = 64 * 1024
const NO_PAYLOAD = new Uint8Array(0)

/** A peer channel on a connection that carries nothing else. */
export class Channel implements PeerChannel {
  readonly peer: NodeIdentity
  readonly peerSerial: string
  readonly remoteAddress: string
  readonly dialled: boolean
  /** Resolves when its connection is closed too, or when a closing peer has had its time. */
  readonly finished: Promise<void>
  readonly share: TurnShare
  readonly #carrier: Carrier
  readonly #clock: Clock
  readonly #limits: ChannelLimits
  readonly #writer: FrameWriter
  readonly #pings: Pingable
  /** The same, where pings are frames. */
  readonly #framePings: FramePings | undefined
  readonly #probe: SessionProbe
  readonly #closed = new AbortController()
  readonly #finish: () => void
  #hasCarriedCalls = false
  #isOutOfUse = false
  /** A call or an answer was sent since the last frame arrived. */
  #isAnswerAwaited = false

  constructor(parts: ChannelParts) {
    this.peer = parts.peer
    this.peerSerial = parts.peerSerial
    this.remoteAddress = parts.remoteAddress
    this.dialled = parts.dialled
    this.share = parts.share
    this.#carrier = parts.carrier
    this.#clock = parts.clock
    this.#limits = parts.limits
    this.#writer = new FrameWriter(parts.carrier.stream)
    this.#pings = parts.carrier.pings ?? (this.#framePings = new FramePings((kind) => this.#signal(kind)))
    this.#probe = new SessionProbe(this.#pings, parts.limits.patience)
    const { promise, resolve } = Promise.withResolvers<void>()
    this.finished = promise
    this.#finish = resolve
    void parts.carrier.closed.then(resolve)
    this.#receive(parts)
  }

  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /** Whether anything but gossip has gone over it, in either direction. */
  get hasCarriedCalls(): boolean {
    return this.#hasCarriedCalls
  }

  send(kind: FrameKind, payload: Uint8Array, rest?: Uint8Array): void {
    if (this.closed.aborted) throw this.closed.reason
    const bytes = payload.length + (rest?.length ?? 0)
    if (bytes > this.#limits.frameBytesMax) throw this.#tooLarge(bytes)
    const queued = this.#writer.backlogBytes
    if (queued + FRAME_HEADER_BYTES + bytes > this.#limits.sendQueueBytesMax) throw this.#overloaded(queued)
    this.#noteUse(FRAME_KINDS[kind])
    this.#writer.write(FRAME_KINDS[kind], payload, rest)
    // Gossip is left out: it notices silent members by itself, and half of its messages are answers, which get no answer.
    if (kind !== 'gossip') this.#isAnswerAwaited = true
  }

  close(reason = 'this node closed it'): void {
    if (!this.#markClosed(reason)) return
    this.#carrier.end()
    const cutting = this.#clock.after(this.#limits.closeGraceMs, () => {
      this.#carrier.destroy()
      this.#finish()
    })
    void this.#carrier.closed.then(() => cutting.cancel())
  }

  /** Closes the channel without delivering what was sent. */
  cut(reason: string): void {
    this.#markClosed(reason)
    this.#carrier.destroy()
  }

  /** Call once per check period; cuts the channel of a peer that has gone silent. */
  checkAlive(): void {
    if (this.closed.aborted) return
    this.#framePings?.reassure()
    if (!this.#probe.check(this.#isAnswerAwaited)) this.cut('the peer does not answer any more')
    // From here on the answer to the PING decides.
    this.#isAnswerAwaited = false
  }

  /** Finds out whether the peer still answers here. Resolves after `limitMs` at the latest; never rejects. */
  async answers(limitMs: number): Promise<boolean> {
    if (this.closed.aborted) return false
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const onClosed = (): void => resolve(false)
    const timer = this.#clock.after(limitMs, onClosed)
    this.closed.addEventListener('abort', onClosed, { once: true })
    this.#pings.ping((error) => resolve(error === null))
    return promise.finally(() => {
      timer.cancel()
      this.closed.removeEventListener('abort', onClosed)
    })
  }

  /** Whether it was retired. */
  get isOutOfUse(): boolean {
    return this.#isOutOfUse
  }

  /** Takes the channel out of use: it stays open for outstanding answers, and is closed after `graceMs`. */
  retire(graceMs: number): void {
    this.#isOutOfUse = true
    const closing = this.#clock.after(graceMs, () => this.close('it was out of use'))
    this.closed.addEventListener('abort', () => closing.cancel(), { once: true })
  }

  /** Tells the peer that this side has taken the channel out of use. The peer does not reply. */
  announceRelease(): void {
    this.#signal(RELEASE_KIND)
  }

  /** Sends a frame without payload, also when the queue is full. */
  #signal(kind: number): void {
    if (this.closed.aborted) return
    if (this.#writer.backlogBytes < this.#limits.sendQueueBytesMax + SIGNAL_BYTES_MAX)
      this.#writer.write(kind, NO_PAYLOAD)
    else this.cut('the peer sends pings and does not read their answers')
  }

  #receive({ carrier: { stream }, limits, onFrame }: ChannelParts): void {
    let hasFrame = false
    const parser = new FrameParser(limits.frameBytesMax, (kind, payload) => {
      hasFrame = true
      if (this.closed.aborted || this.#framePings?.take(kind)) return
      this.#noteUse(kind)
      onFrame(this, kind, payload)
    })
    stream.on('data', (chunk: Buffer) => {
      this.#isAnswerAwaited = false
      this.#framePings?.heard(chunk.length)
      hasFrame = false
      try {
        parser.push(chunk)
      } catch (error) {
        this.cut(messageOf(error))
      }
      if (this.share.take(hasFrame ? chunk.length : chunk.length / COPIED_COST)) return
      stream.pause()
      this.share.whenRenewed(() => stream.resume())
    })
    stream.once('end', () => this.close('the peer closed it'))
    stream.on('error', (error) => this.cut(messageOf(error)))
    stream.once('close', () => this.close('the connection ended'))
    stream.resume()
  }

  #noteUse(kind: number): void {
    if (kind !== FRAME_KINDS.gossip && kind !== RELEASE_KIND) this.#hasCarriedCalls = true
  }

  /** @returns false when it was closed before */
  #markClosed(reason: string): boolean {
    if (this.closed.aborted) return false
    if (this.#carrier.stream.writable) this.#writer.drain()
    const message = `The channel to ${this.peer.nodeId} at ${this.remoteAddress} is closed: ${reason}.`
    const details = { peer: this.peer.nodeId, address: this.remoteAddress }
    this.#closed.abort(new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', message, details))
    return true
  }

  #tooLarge(bytes: number): TransportError {
    const max = this.#limits.frameBytesMax
    const message = `A frame of ${formatBytes(bytes)} to ${this.peer.nodeId} is larger than ${formatBytes(max)}.`
    return new TransportError('P2P_TRANSPORT_TOO_LARGE', message, { bytes, max })
  }

  #overloaded(queued: number): TransportError {
    const message = `${this.peer.nodeId} reads too slowly: ${formatBytes(queued)} wait for it already. Send less, or try later.`
    return new TransportError('P2P_TRANSPORT_OVERLOADED', message, { peer: this.peer.nodeId, queued })
  }
}
