import { codeOf } from '../../base/errors.ts'
import type { PeerChannel } from '../../base/cluster/peer.ts'
import type { Clock } from '../../base/time.ts'
import { ChannelStream, STREAM_FRAMES, type StreamLink } from './channel-stream.ts'
import { CHANNEL_WINDOW_BYTES, FRAME_COST_BYTES, type StreamLimits, WINDOW_BYTES_MIN } from './stream-limits.ts'

/** A frame starts with its type and the stream's ID. */
const HEADER_BYTES = 5
const ORDERED: ReadonlySet<number> = new Set([STREAM_FRAMES.data, STREAM_FRAMES.end, STREAM_FRAMES.reset])
/** Delay before sending again to a channel whose queue was full. */
const RETRY_MS = 20
/** Windows keep the number of delayed frames below this limit, unless the peer keeps opening streams without reading the replies. */
const DELAYED_MAX = 100_000

/** What the streams of all channels of a node currently use. */
export interface StreamUsage {
  streams: number
  bufferedBytes: number
}

export interface StreamChannel extends PeerChannel {
  /** Aborted when the channel can no longer carry its open streams. New streams are refused as soon as it is closed. */
  readonly disconnected: AbortSignal
}

export interface StreamTableNeeds {
  channel: StreamChannel
  clock: Clock
  limits: StreamLimits
  usage: StreamUsage
  /** Called when the peer opens a stream to the node `target`. Must accept or destroy the stream. */
  onStream: (stream: ChannelStream, target: string) => void
}

/** The streams of one channel. */
export class StreamTable implements StreamLink {
  readonly clock: Clock
  inFlight = 0
  readonly #needs: StreamTableNeeds
  readonly #streams = new Map<number, ChannelStream>()
  #delayed: Buffer[] = []
  #bufferedBytes = 0
  /** The node that dialled the channel uses odd IDs, and the other node uses even IDs. */
  #nextId: number

  constructor(needs: StreamTableNeeds) {
    const { disconnected, dialled } = needs.channel
    this.#needs = needs
    this.clock = needs.clock
    this.#nextId = dialled ? 1 : 2
    const loseAll = (): void => this.#streams.forEach((stream) => stream.lose(disconnected.reason))
    disconnected.addEventListener('abort', loseAll, { once: true })
  }

  get isEmpty(): boolean {
    return this.#streams.size === 0
  }

  /**
   * Opens a stream to `target`, which is either the peer or a node that the peer should relay to.
   * @throws {Error} with the reason as a clause, if the stream is refused
   * @throws the signal's reason if aborted
   */
  async open(target: string, signal: AbortSignal): Promise<ChannelStream> {
    signal.throwIfAborted()
    this.#needs.channel.closed.throwIfAborted()
    const refusal = this.#refusal()
    if (refusal) throw new Error(refusal)
    const id = this.#nextId
    this.#nextId = (id + 2) >>> 0
    const stream = this.#add(id)
    const onAbort = (): void => void stream.destroy(new Error('the stream was cancelled'))
    signal.addEventListener('abort', onAbort, { once: true })
    this.send(STREAM_FRAMES.open, id, Buffer.from(target))
    try {
      await stream.accepted
      return stream
    } catch (error) {
      throw signal.aborted ? signal.reason : error
    } finally {
      signal.removeEventListener('abort', onAbort)
    }
  }

  receive(payload: Uint8Array): void {
    if (payload.length < HEADER_BYTES) return
    const frame = Buffer.from(payload.buffer, payload.byteOffset, payload.length)
    const type = frame[0] as number
    const id = frame.readUInt32BE(1)
    const body = frame.subarray(HEADER_BYTES)
    if (type !== STREAM_FRAMES.open) {
      this.#streams.get(id)?.receive(type, body)
      return
    }
    if (this.#streams.has(id) || id % 2 === this.#nextId % 2) return
    const refusal = this.#refusal()
    if (refusal) this.send(STREAM_FRAMES.reset, id, Buffer.from(refusal))
    else this.#needs.onStream(this.#add(id), body.toString('utf8', 0, 256))
  }

  send(type: number, id: number, body?: Uint8Array, isBulk = false): void {
    const header = Buffer.allocUnsafe(HEADER_BYTES)
    header[0] = type
    header.writeUInt32BE(id, 1)
    if (this.#delayed.length === 0 && this.#trySend(header, body, isBulk)) return
    const count = this.#delayed.push(Buffer.concat(body ? [header, body] : [header]))
    if (count === 1) this.clock.after(RETRY_MS, () => this.#sendDelayed())
    else if (count > DELAYED_MAX) this.#needs.channel.close('the peer does not read its streams')
  }

  buffer(change: number): 'free' | 'congested' | 'full' {
    const { usage, limits } = this.#needs
    this.#bufferedBytes += change
    usage.bufferedBytes += change
    const ownMax = CHANNEL_WINDOW_BYTES + this.#streams.size * (WINDOW_BYTES_MIN + 2 * FRAME_COST_BYTES)
    if (this.#bufferedBytes > ownMax || usage.bufferedBytes > limits.streamBufferBytesMax) return 'full'
    return usage.bufferedBytes > limits.streamBufferBytesMax / 2 ? 'congested' : 'free'
  }

  #refusal(): string | undefined {
    const { channel, usage, limits } = this.#needs
    if (channel.closed.aborted) return 'the channel was retired'
    if (this.#streams.size >= limits.streamsPerChannelMax)
      return `too many streams on one channel (limit ${limits.streamsPerChannelMax})`
    return usage.streams >= limits.streamsMax ? `too many streams in total (limit ${limits.streamsMax})` : undefined
  }

  #add(id: number): ChannelStream {
    const { usage } = this.#needs
    const stream = new ChannelStream(this, id)
    this.#streams.set(id, stream)
    usage.streams++
    return stream.once('close', () => {
      this.#streams.delete(id)
      usage.streams--
    })
  }

  #sendDelayed(): void {
    const unsent = this.#delayed.findIndex((frame) => !this.#trySend(frame))
    this.#delayed = unsent === -1 ? [] : this.#delayed.slice(unsent)
    if (unsent !== -1) this.clock.after(RETRY_MS, () => this.#sendDelayed())
  }

  /** @returns false if the channel's queue is full. Frames for a disconnected channel are dropped, because its streams are closed too */
  #trySend(frame: Buffer, rest?: Uint8Array, isBulk = true): boolean {
    try {
      const { channel } = this.#needs
      const id = frame.readUInt32BE(1)
      // A frame outside the lane would overtake the stream's earlier data.
      const needsLane = ORDERED.has(frame[0] as number) && (isBulk || channel.lanes?.isSending('stream', id))
      channel.send('stream', frame, rest, needsLane ? id : undefined)
      return true
    } catch (error) {
      return codeOf(error) !== 'P2P_TRANSPORT_OVERLOADED'
    }
  }
}
