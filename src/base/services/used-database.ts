/** What a node must know about a database to offer it as apps expect it. See ADR 100. */
export interface UsedDatabase {
  /** The usual port of this kind of server. */
  port: number
  /** Set if the service gets the host without the port, and may therefore assume the usual one. */
  needsUsualPort?: true
  /** Set if the app's node accepts TLS on behalf of the server. */
  acceptsTls?: true
}

/** By target, as `SERVICE:PORT`. */
export type UsedDatabases = Readonly<Record<string, UsedDatabase>>

export const USUAL_PORTS = { postgres: 5432, mysql: 3306, mariadb: 3306, redis: 6379, valkey: 6379, mongodb: 27_017 }

/** Whether a client's first bytes show if it wants TLS. MySQL's server speaks first, and has its own certificate. */
export function canAcceptTls(port: number): boolean {
  return port === USUAL_PORTS.postgres || port === USUAL_PORTS.redis
}

/** Whether the server can also accept that TLS itself, on the same port as plain connections. See ADR 125. */
export function canServeTls(port: number): boolean {
  return port === USUAL_PORTS.postgres
}
