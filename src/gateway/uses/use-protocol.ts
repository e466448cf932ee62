/*
 * A node opens one mutual TLS connection to each node that runs a service it uses, and upgrades it like a gateway's connection (see
 * tunnel-protocol.ts), with the protocol name below. Each stream is one TCP connection: `POST /tunnel` with the target in `p2p-service`.
 * `HEAD` gets the same status, but the connection to the instance is closed at once. A database's standby adds its ticket: `SERVICE:PORT:TICKET`.
 */

export const USES_PROTOCOL = 'p2p-uses'

/** `expired`: the caller's certificate is no longer valid, so it must dial again. `unavailable`: no instance accepts connections. */
export const USE_STATUS = { open: 200, expired: 401, forbidden: 403, unavailable: 503 } as const
