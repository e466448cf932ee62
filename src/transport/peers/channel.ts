import type { Duplex } from 'node:stream'
import { formatBytes } from '../../base/binary/bytes.ts'
import { messageOf, TransportError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { FRAME_KINDS, type FrameKind, type Lanes, type PeerChannel } from '../../base/cluster/peer.ts'
import type { Clock } from '../../base/time.ts'
import { FrameWriter } from '../../base/binary/frame-writer.ts'
import { FRAME_HEADER_BYTES, FrameParser } from '../../base/binary/frames.ts'
import { BUSY_BYTES, type ProbeThresholds, SessionProbe } from '../session-probe.ts'
import { BulkSender } from './bulk-sender.ts'
import { FRAGMENT_KIND, laneKey, Reassembly } from './fragments.ts'
import { TimedPings } from '../timed-pings.ts'
import { FramePings } from './frame-pings.ts'
import type { TurnShare } from '../turn-share.ts'

export interface ChannelLimits {
  /** Maximum payload of one frame. */
  frameBytesMax: number
  /** Maximum size of the send queue. Beyond it, `send` throws P2P_TRANSPORT_OVERLOADED. */
  sendQueueBytesMax: number
  /** How long a channel may stay silent before it counts as dead. */
  probeThresholds: ProbeThresholds
  /** Interval between liveness checks. `probeThresholds` is measured in these intervals. */
  checkMs: number
  /** Time a closing channel has to deliver the frames already sent. */
  closeGraceMs: number
}

export interface ChannelParts {
  socket: Duplex
  peer: NodeIdentity
  peerSerial: string
  remoteAddress: string
  relay?: NodeId
  dialled: boolean
  clock: Clock
  limits: ChannelLimits
  /** The peer's read budget per event loop turn, shared by all its channels. */
  share: TurnShare
  hasStreams: (channel: Channel) => boolean
  /** Called for every frame; must not throw. */
  onFrame: (channel: Channel, kind: number, payload: Uint8Array) => void
}

/** The frame kind with which a sender announces that it will start no new calls on this channel. The frame has no payload. */
export const RELEASED_KIND = 0
/** The frame kind with which a sender announces that it has closed the channel for everything but its open streams. It has no payload. */
const STREAMS_ONLY_KIND = 5
/**
 * Bytes in the middle of a large frame are only copied, not processed, so they are cheaper. This is how many copied bytes count as one byte of
 * the peer's read budget.
 */
const COPIED_COST = 16
/** Extra queue space reserved for pings and pongs. */
const SIGNAL_BYTES_MAX = 64 * 1024
/** A retired channel stays open for up to this many grace periods while bulk data is in transit. The limit exists because its certificate may have expired. */
const RETIRED_PERIODS_MAX = 10
const NO_PAYLOAD = new Uint8Array(0)

/** A channel to a peer, running on a dedicated connection. */
export class Channel implements PeerChannel {
  readonly peer: NodeIdentity
  readonly peerSerial: string
  readonly remoteAddress: string
  readonly relay: NodeId | undefined
  readonly dialled: boolean
  /** Resolves once the underlying connection has closed or the close grace period has elapsed. */
  readonly finished: Promise<void>
  readonly share: TurnShare
  readonly lanes: Lanes
  readonly #socket: Duplex
  readonly #clock: Clock
  readonly #limits: ChannelLimits
  readonly #writer: FrameWriter
  readonly #pings: TimedPings
  readonly #framePings = new FramePings((kind) => this.#signal(kind))
  readonly #bulk: BulkSender
  readonly #reassembly: Reassembly
  readonly #probe: SessionProbe
  readonly #closed = new AbortController()
  readonly #disconnected = new AbortController()
  readonly #finish: () => void
  readonly #hasStreams: () => boolean
  #hasCarriedCalls = false
  #isOutOfUse = false
  /** Whether a call or response has been sent since the last frame arrived. */
  #isAwaitingResponse = false
  #receivedMs: number
  #bytesSinceCheck = 0
  /** When a check last found bulk data in transit. */
  #busyMs = Number.NEGATIVE_INFINITY

  constructor(parts: ChannelParts) {
    this.peer = parts.peer
    this.peerSerial = parts.peerSerial
    this.remoteAddress = parts.remoteAddress
    this.relay = parts.relay
    this.dialled = parts.dialled
    this.share = parts.share
    this.#socket = parts.socket
    this.#clock = parts.clock
    this.#limits = parts.limits
    this.#hasStreams = () => parts.hasStreams(this)
    this.#writer = new FrameWriter(parts.socket)
    this.#pings = new TimedPings(this.#framePings, parts.clock)
    this.#probe = new SessionProbe(this.#pings, parts.limits.probeThresholds)
    this.#receivedMs = parts.clock.nowMs()
    this.#reassembly = new Reassembly(parts.limits)
    this.#bulk = new BulkSender({
      clock: parts.clock,
      writer: this.#writer,
      ping: (onAnswer) => this.#pings.ping(onAnswer),
    })
    this.lanes = lanesOf(this.#bulk, this.#reassembly)
    const { promise, resolve } = Promise.withResolvers<void>()
    this.finished = promise
    this.#finish = resolve
    if (parts.socket.closed) resolve()
    else parts.socket.once('close', () => resolve())
    this.#receive(parts)
  }

  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /** Aborted when streams stop working too. This is later than `closed` if a retired or silent channel still has open streams. */
  get disconnected(): AbortSignal {
    return this.#disconnected.signal
  }

  /** Whether the channel has carried anything other than gossip, in either direction. */
  get hasCarriedCalls(): boolean {
    return this.#hasCarriedCalls
  }

  get silentMs(): number {
    return Math.max(0, this.#clock.nowMs() - this.#receivedMs - this.#pings.graceMs)
  }

  send(kind: FrameKind, payload: Uint8Array, rest?: Uint8Array, lane?: number): void {
    const usable = kind === 'stream' ? this.disconnected : this.closed
    usable.throwIfAborted()
    const bytes = payload.length + (rest?.length ?? 0)
    if (bytes > this.#limits.frameBytesMax) throw this.#tooLarge(bytes)
    // Bulk data that is held back never causes a small frame to be rejected.
    const queued = this.#writer.backlogBytes + (lane === undefined ? 0 : this.#bulk.backlogBytes)
    if (queued + FRAME_HEADER_BYTES + bytes > this.#limits.sendQueueBytesMax) throw this.#overloaded(queued)
    const code = FRAME_KINDS[kind]
    this.#noteUse(code)
    if (lane !== undefined) this.#bulk.send(laneKey(code, lane), code, payload, rest)
    else this.#writer.write(code, payload, rest)
    // Gossip is excluded: it has its own failure detection, and half of its messages are acknowledgements that get no reply.
    if (kind !== 'gossip') this.#isAwaitingResponse = true
  }

  close(reason = 'this node closed it', { keepsStreams = false } = {}): void {
    if ((keepsStreams && this.#closeExceptStreams(reason)) || !this.#markClosed(reason)) return
    this.#socket.end()
    const cutting = this.#clock.after(this.#limits.closeGraceMs, () => {
      this.#socket.destroy()
      this.#finish()
    })
    void this.finished.then(() => cutting.cancel())
  }

  /** Closes the channel immediately, discarding any frames that have not been delivered yet. */
  cut(reason: string): void {
    this.#markClosed(reason)
    this.#socket.destroy()
  }

  /** Like {@link cut}, but open streams continue if the connection recovers. */
  abandon(reason: string): void {
    if (!this.#closeExceptStreams(reason)) this.cut(reason)
  }

  /** Call once per check period. Closes the channel if the peer is unresponsive, and its streams if that lasts. */
  checkAlive(timeoutFactor = 1): void {
    if (this.disconnected.aborted) return
    const isReceiving = this.#bytesSinceCheck >= BUSY_BYTES
    const isSending = !this.lanes.isEmpty()
    this.#bytesSinceCheck = 0
    if (isReceiving) this.#pings.ping()
    if (isReceiving || isSending) this.#busyMs = this.#clock.nowMs()
    const isAwaiting = this.#isAwaitingResponse || isSending
    const { checkMs, probeThresholds } = this.#limits
    const extraChecks = Math.floor(this.#pings.graceMs / checkMs) + probeThresholds.responseChecks * (timeoutFactor - 1)
    const isResponding = this.#probe.check(isAwaiting, extraChecks)
    if (this.#probe.isLost && !isResponding) this.cut('the peer stopped responding')
    else if (!isResponding) this.abandon('the peer stopped responding')
    else if (this.closed.aborted && !this.#hasStreams()) this.close('its last stream has ended')
    // From now on, liveness depends on the reply to the PING.
    this.#isAwaitingResponse = false
  }

  /** Checks whether the peer still responds on this channel. Resolves within `limitMs` and never rejects. */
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

  /** Whether the channel has been retired. */
  get isOutOfUse(): boolean {
    return this.#isOutOfUse
  }

  /**
   * Retires the channel. It stays open for outstanding responses and closes after `graceMs`, or later if a transfer is still running. Streams
   * cannot move to another channel, so the connection then remains for them alone. They are authenticated from end to end, and therefore do
   * not depend on the channel's certificate.
   */
  retire(graceMs: number): void {
    this.#isOutOfUse = true
    let periods = 0
    const closing = this.#clock.every(graceMs, () => {
      const isBusy = this.#clock.nowMs() - this.#busyMs < graceMs / 10
      if (isBusy && ++periods < RETIRED_PERIODS_MAX) return
      if (this.#hasStreams()) this.#closed.abort(this.#closedError('it was retired'))
      else this.close('it was retired')
    })
    this.disconnected.addEventListener('abort', () => closing.cancel(), { once: true })
  }

  /** Notifies the peer that this side has retired the channel. The peer does not reply. */
  announceReleased(): void {
    this.#signal(RELEASED_KIND)
  }

  /** Sends an empty frame, even if the queue is full. */
  #signal(kind: number): void {
    if (this.disconnected.aborted) return
    if (this.#writer.backlogBytes < this.#limits.sendQueueBytesMax + SIGNAL_BYTES_MAX)
      this.#writer.write(kind, NO_PAYLOAD)
    else this.cut('the peer sends pings but does not read the replies')
  }

  #receive({ socket, limits, onFrame }: ChannelParts): void {
    let hasFrame = false
    const deliver = (kind: number, payload: Uint8Array): void => {
      if (!this.closed.aborted || kind === FRAME_KINDS.stream) onFrame(this, kind, payload)
    }
    const parser = new FrameParser(limits.frameBytesMax, (kind, payload) => {
      hasFrame = true
      if (this.disconnected.aborted || this.#framePings.take(kind)) return
      if (kind === STREAMS_ONLY_KIND) {
        this.close('the peer closed it', { keepsStreams: true })
        return
      }
      this.#noteUse(kind)
      if (kind !== FRAGMENT_KIND) {
        deliver(kind, payload)
        return
      }
      const frame = this.#reassembly.add(payload)
      if (frame) deliver(frame.kind, frame.payload)
    })
    socket.on('data', (chunk: Buffer) => {
      this.#isAwaitingResponse = false
      this.#receivedMs = this.#clock.nowMs()
      this.#bytesSinceCheck += chunk.length
      this.#framePings.countReceived(chunk.length)
      hasFrame = false
      try {
        parser.push(chunk)
      } catch (error) {
        this.cut(messageOf(error))
      }
      if (this.share.take(hasFrame ? chunk.length : chunk.length / COPIED_COST)) return
      socket.pause()
      this.share.whenRenewed(() => socket.resume())
    })
    socket.once('end', () => this.close('the peer closed it'))
    socket.on('error', (error) => this.cut(messageOf(error)))
    socket.once('close', () => this.close('the connection was lost'))
    socket.resume()
  }

  #noteUse(kind: number): void {
    if (kind !== FRAME_KINDS.gossip && kind !== RELEASED_KIND) this.#hasCarriedCalls = true
  }

  /** @returns false, without closing anything, if there are no streams */
  #closeExceptStreams(reason: string): boolean {
    if (this.disconnected.aborted || !this.#hasStreams()) return false
    if (!this.closed.aborted) this.#signal(STREAMS_ONLY_KIND)
    this.#closed.abort(this.#closedError(reason))
    return true
  }

  /** @returns false if the channel was already disconnected */
  #markClosed(reason: string): boolean {
    if (this.disconnected.aborted) return false
    if (this.#socket.writable) {
      this.#bulk.drain()
      this.#writer.drain()
    }
    const error = this.#closedError(reason)
    this.#disconnected.abort(error)
    this.#closed.abort(error)
    return true
  }

  #closedError(reason: string): TransportError {
    const path = this.relay === undefined ? `at ${this.remoteAddress}` : `via ${this.relay}`
    const message = `The channel to ${this.peer.nodeId} ${path} is closed: ${reason.replace(/\.$/, '')}.`
    const details = { peer: this.peer.nodeId, address: this.remoteAddress }
    return new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', message, details)
  }

  #tooLarge(bytes: number): TransportError {
    const max = this.#limits.frameBytesMax
    const message = `A frame of ${formatBytes(bytes)} to ${this.peer.nodeId} is larger than ${formatBytes(max)}.`
    return new TransportError('P2P_TRANSPORT_TOO_LARGE', message, { bytes, max })
  }

  #overloaded(queued: number): TransportError {
    const message = `${this.peer.nodeId} is reading too slowly: ${formatBytes(queued)} already queued. Send less data or try again later.`
    return new TransportError('P2P_TRANSPORT_OVERLOADED', message, { peer: this.peer.nodeId, queued })
  }
}

function lanesOf(bulk: BulkSender, reassembly: Reassembly): Lanes {
  return {
    isEmpty: () => bulk.backlogBytes === 0,
    isSending: (kind, lane) => bulk.has(laneKey(FRAME_KINDS[kind], lane)),
    isReceiving: (kind, lane) => reassembly.has(laneKey(FRAME_KINDS[kind], lane)),
    isFull: (kind, lane) => bulk.isFull(laneKey(FRAME_KINDS[kind], lane)),
    whenDrained: (kind, lane, callback) => bulk.whenDrained(laneKey(FRAME_KINDS[kind], lane), callback),
  }
}
