/*
 * A node opens one mutual TLS connection to each node that runs a service it uses, and upgrades it like a gateway's connection (see
 * tunnel-protocol.ts), with the protocol name below. Each stream is one TCP connection: `POST /tunnel` with the target in `p2p-service`.
 * `HEAD` gets the same status, but the connection to the instance is closed at once.
 */
import type { Http2Session } from 'node:http2'
import type { Clock } from '../../base/time.ts'
import { SessionProbe } from '../../transport/index.ts'

export const USES_PROTOCOL = 'p2p-uses'

/** `expired`: the caller's certificate is no longer valid, so it must dial again. `unavailable`: no instance accepts connections. */
export const USE_STATUS = { open: 200, expired: 401, forbidden: 403, unavailable: 503 } as const

const CHECK_MS = 1_000
/** A silent connection is pinged after 5 s and closed after 20 s, which resets its tunnels and so releases a lost client's locks. */
const KEEPALIVE = { idleChecks: 5, responseChecks: 15 }

/** Destroys the connection if the other node stops responding. */
export function watchSession(clock: Clock, session: Http2Session): void {
  const probe = new SessionProbe(session, KEEPALIVE)
  const timer = clock.every(CHECK_MS, () => {
    if (!probe.check()) session.destroy(new Error('the node stopped responding'))
  })
  session.on('error', () => {})
  session.once('close', () => timer.cancel())
}
