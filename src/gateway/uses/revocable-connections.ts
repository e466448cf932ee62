import type { Http2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import { reset } from '../../runtime/index.ts'

/** Connections to and between the copies of a database or a bucket, which end as soon as their route does. */
export class RevocableConnections {
  readonly #open = new Map<Socket | Http2Stream, () => boolean>()

  /** @returns false if the route has ended while the connection was being opened, which is then closed */
  add(connection: Socket | Http2Stream, isAllowed: () => boolean): boolean {
    connection.on('error', () => {})
    if (!isAllowed()) reset(connection)
    if (connection.destroyed) return false
    this.#open.set(connection, isAllowed)
    connection.once('close', () => this.#open.delete(connection))
    return true
  }

  enforce(): void {
    for (const [connection, isAllowed] of this.#open) if (!isAllowed()) reset(connection)
  }
}
