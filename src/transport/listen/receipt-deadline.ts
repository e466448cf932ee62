/** A request that receives at least this much per timeout period is slow, not stalled. The minimum keeps a trickle from holding a connection. */
export const PROGRESS_BYTES_MIN = 16 * 1024
