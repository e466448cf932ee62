import type { Http2Session } from 'node:http2'
import type { Clock } from '../../base/time.ts'

const CHECK_MS = 1_000
/** Maximum number of unanswered pings of a watched session. On a slow link, their replies can wait behind a transfer. */
export const PINGS_MAX = 120
/** Receiving this many bytes in one check period means that the sender may have a backlog. */
const BUSY_BYTES = 2 * 1024
/** One HTTP/2 frame. */
const WINDOW_BYTES_MIN = 16 * 1024
/** Above this size the limit no longer matters, because it exceeds every tunnel's window. */
const WINDOW_BYTES_MAX = 1024 * 1024
/** How long data may wait in kernel and link queues, in addition to the path's round-trip time. */
const QUEUE_MS = 250

/**
 * Pings the other end of a tunnel connection once a second while its data is arriving. The pings show that this end is alive, even if the
 * sender's own pings are stuck behind its data. Their round-trip times reveal a queue, and the tunnels' windows then shrink to suit the link's
 * rate, so that small requests do not wait behind a large transfer.
 * @param onLimit called with the largest suitable window, which is Infinity on a fast link
 */
export function watchLinkRate(session: Http2Session, clock: Clock, onLimit: (windowBytes: number) => void): void {
  let checkedBytes = 0
  let pathMs = Number.POSITIVE_INFINITY
  let limit = Number.POSITIVE_INFINITY
  const ping = (): void => {
    const [sentMs, bytesBefore] = [clock.nowMs(), session.socket.bytesRead]
    session.ping((error) => {
      if (error || session.destroyed) return
      const roundTripMs = clock.nowMs() - sentMs
      pathMs = Math.min(pathMs, roundTripMs)
      const targetMs = 2 * pathMs + QUEUE_MS
      const queuedBytes = session.socket.bytesRead - bytesBefore
      // A late reply with little data ahead of it was delayed by something other than this connection's queue.
      if (roundTripMs > targetMs && queuedBytes > WINDOW_BYTES_MIN)
        limit = Math.max(WINDOW_BYTES_MIN, Math.min(limit * 0.8, (queuedBytes * targetMs) / roundTripMs))
      else if (roundTripMs < pathMs + QUEUE_MS / 2) limit *= 2
      if (limit > WINDOW_BYTES_MAX) limit = Number.POSITIVE_INFINITY
      onLimit(Math.floor(limit))
    })
  }
  const timer = clock.every(CHECK_MS, () => {
    if (session.destroyed) return
    const { bytesRead } = session.socket
    if (bytesRead - checkedBytes >= BUSY_BYTES) ping()
    checkedBytes = bytesRead
  })
  session.once('close', () => timer.cancel())
  if (session.connecting) session.once('connect', ping)
  else if (!session.destroyed) ping()
}
