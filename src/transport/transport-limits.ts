/**
 * Limits on the resources that a client may use. HTTP/2 timeouts are checked every `keepAliveMs`, so they can fire late by up to that
 * interval.
 */
export interface TransportLimits {
  /** Maximum body size of a routed request. Larger bodies get status 413. */
  bodyBytesMax: number
  /** Maximum size of a request's headers, counting names and values. */
  headerBytesMax: number
  /** Maximum number of open streams per HTTP/2 connection. */
  streamsMax: number
  /** Maximum number of stream resets before the connection is closed (CVE-2023-44487). It is both the burst size and the rate per second. */
  resetsMax: number
  /** Maximum number of open connections in total. */
  connectionsMax: number
  /** Maximum number of open connections per IPv4 address or IPv6 /64, so that one client cannot use them all. */
  connectionsPerAddressMax: number
  handshakeTimeoutMs: number
  /**
   * Timeout for receiving a request's headers. For the first request on a connection, it is measured from the handshake. For later requests,
   * it is measured from the request's first byte.
   */
  headersTimeoutMs: number
  /** Timeout for receiving a request's body. It restarts as long as the body keeps arriving. */
  requestTimeoutMs: number
  /** A connection without a request is closed after this long. */
  idleTimeoutMs: number
  /** An HTTP/2 connection is pinged after this long without data, and closed if it stays silent for another such period. */
  keepAliveMs: number
  /** How long `stop` waits for requests to finish before closing all connections. */
  stopGraceMs: number
}

export const DEFAULT_TRANSPORT_LIMITS: TransportLimits = {
  bodyBytesMax: 1024 * 1024,
  headerBytesMax: 16 * 1024,
  streamsMax: 100,
  // A browser cancels all pending requests when it leaves a page, so allow twice as many resets as open streams.
  resetsMax: 200,
  // Enough for 200 nodes with one channel each, plus 400 users with several browser tabs each.
  connectionsMax: 1024,
  connectionsPerAddressMax: 512,
  handshakeTimeoutMs: 5_000,
  headersTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  idleTimeoutMs: 60_000,
  keepAliveMs: 10_000,
  stopGraceMs: 3_000,
}
