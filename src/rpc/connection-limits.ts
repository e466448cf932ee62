/**
 * Maximum number of open calls per connection, in each direction. This equals a node's concurrency limit. A peer may use only half of that
 * limit, so a single peer cannot fill the connection between the node and a service process.
 */
export const CALLS_PER_CONNECTION_MAX = 16_384

/**
 * Maximum size of an incoming batch. The size is limited because batches are handled synchronously. A sender never puts more than 8 KiB plus
 * one 16 KiB message into a batch.
 */
export const BATCH_BYTES_MAX = 64 * 1024

/** Maximum number of streams of one connection, in each direction. */
export const STREAMS_PER_CONNECTION_MAX = 256

/** Maximum size of a stream item. Each item is sent as a single message. */
export const STREAM_ITEM_BYTES_MAX = 1024 * 1024

/** Fixed overhead added to each item's size for flow control, so that the number of empty items is also bounded. */
export const ITEM_COST_BYTES = 64

/** Initial flow control credit of every stream. Both ends assume it without negotiation. */
export const STREAM_CREDIT_BYTES = 64 * 1024

/**
 * Maximum flow control credit of one stream. Credit beyond the initial amount comes from a pool that all streams of a connection share
 * ({@link CONNECTION_CREDIT_BYTES_MAX}).
 */
export const STREAM_CREDIT_BYTES_MAX = 4 * 1024 * 1024
export const CONNECTION_CREDIT_BYTES_MAX = 32 * 1024 * 1024

/**
 * Maximum number of unacknowledged stream bytes per connection. This is smaller than a channel's send queue, so streams can never fill the
 * queue and block calls. 4 MiB is enough to saturate a 1 Gbit/s link with a round-trip time of 32 ms.
 */
export const CONNECTION_WINDOW_BYTES = 4 * 1024 * 1024

/** The reader acknowledges items each time it has received this many bytes. */
export const CONFIRM_BYTES = 256 * 1024
