/**
 * How many connections may wait to be accepted. The kernel lowers it to its own maximum, which is 4,096 by default on Linux. With Node's 511, a
 * burst overflows the queue, and its connections are delayed by seconds or reset.
 */
export const LISTEN_BACKLOG = 65_535
