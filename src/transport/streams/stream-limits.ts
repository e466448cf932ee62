/** Limits on the byte streams that channels carry. Together they bound the resources that a relay uses for other nodes. */
export interface StreamLimits {
  /** Maximum number of streams on one channel. */
  streamsPerChannelMax: number
  /** Maximum number of streams on all channels. A relayed connection counts twice on the relay. */
  streamsMax: number
  /**
   * Maximum number of received bytes that wait for a reader, on all channels together. Above half of this limit, senders are told to slow
   * down. Above the limit, a stream that holds more than its minimum window is reset.
   */
  streamBufferBytesMax: number
}

export const DEFAULT_STREAM_LIMITS: StreamLimits = {
  // A channel and a tunnel connection to each of 200 nodes, with room for channels that are being replaced.
  streamsPerChannelMax: 512,
  // 128 nodes behind separate NATs that all have channels to each other through one relay.
  streamsMax: 16_384,
  streamBufferBytesMax: 64 * 1024 * 1024,
}

/* The following values are part of the protocol, because the receiver enforces them. */

/** Maximum data in one frame. */
export const DATA_BYTES_MAX = 32 * 1024
/** Each data frame counts as this many additional bytes, so that a window also limits the number of frames. */
export const FRAME_COST_BYTES = 64
/** Unacknowledged bytes that a stream may always have. This is a quarter of a second at 512 kbit/s. */
export const WINDOW_BYTES_MIN = 16 * 1024
/** More than TCP keeps in flight with Linux's default buffers. */
export const WINDOW_BYTES_MAX = 6 * 1024 * 1024
/** Once the streams of a channel have this many unacknowledged bytes in total, each is limited to its minimum window. */
export const CHANNEL_WINDOW_BYTES = 8 * 1024 * 1024
