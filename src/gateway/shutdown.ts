/**
 * During shutdown, the time between failing the readiness check and closing the ports. It gives upstream load balancers, which poll every few
 * seconds, time to notice.
 */
export const NOTICE_MS = 10_000
/** Time allowed for in-flight requests to finish. */
export const DRAIN_MS_MAX = 30_000
/** If the ports stayed open for that time, the limits for the last requests, and for those among them whose response has begun. */
export const LAST_MS_MAX = { request: NOTICE_MS, download: 2_000 }
/** Hard limit for a gateway's shutdown. */
export const SHUTDOWN_MS_MAX = NOTICE_MS + DRAIN_MS_MAX + 5_000
