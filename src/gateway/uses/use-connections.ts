import { once } from 'node:events'
import { type ClientHttp2Session, type ClientHttp2Stream, constants } from 'node:http2'
import type { TLSSocket } from 'node:tls'
import type { RevocationList } from '../../base/credentials.ts'
import type { NodeId } from '../../base/identity.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import { SERVICE_HEADER, TUNNEL_PATH, TUNNEL_WINDOW_BYTES } from '../tunnel/tunnel-protocol.ts'
import { adaptWindows, connectTunnels, upgradeToTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import { USE_STATUS, USES_PROTOCOL, watchSession } from './use-protocol.ts'

/** Time limit for dialling a node, and separately for opening a tunnel to it. The next node is tried afterwards. */
const STEP_MS_MAX = 5_000

export interface UseConnectionsNeeds {
  clock: Clock
  revocations: RevocationList
  /** Opens a mutual TLS connection for HTTP/1.1 and verifies the node. */
  connect(nodeId: NodeId, signal: AbortSignal): Promise<{ socket: TLSSocket; serial: string; notAfterMs: number }>
}

interface Connection {
  session: ClientHttp2Session
  serial: string
  notAfterMs: number
  /** Number of open tunnels, plus one until the connection is retired. */
  holders: number
}

/** Opens tunnels to other nodes, over one connection per node. */
export class UseConnections {
  readonly #needs: UseConnectionsNeeds
  /** The connection that new tunnels use, by node. */
  readonly #current = new Map<NodeId, Promise<Connection>>()
  /** Includes retired connections, which stay open until their last tunnel closes. */
  readonly #all = new Set<Connection>()
  readonly #stopping = new AbortController()
  #unsubscribe: (() => void) | undefined

  constructor(needs: UseConnectionsNeeds) {
    this.#needs = needs
  }

  start(): void {
    const { revocations } = this.#needs
    this.#unsubscribe = revocations.onChange(() => {
      for (const { session, serial } of this.#all)
        if (revocations.isRevoked(serial)) session.destroy(new Error('its certificate was revoked'))
    })
  }

  stop(): void {
    this.#unsubscribe?.()
    this.#stopping.abort(new Error('this node is stopping'))
    for (const { session } of this.#all) session.destroy(this.#stopping.signal.reason as Error)
  }

  /**
   * @param method `HEAD` only checks that a tunnel could be opened
   * @throws {Error} with the reason as a clause; no data has reached an instance
   */
  async open(nodeId: NodeId, target: string, method: 'POST' | 'HEAD'): Promise<ClientHttp2Stream> {
    const dialled = this.#current.get(nodeId) ?? this.#dial(nodeId)
    this.#current.set(nodeId, dialled)
    let status: number | undefined
    let stream: ClientHttp2Stream | undefined
    let connection: Connection | undefined
    try {
      connection = await dialled
      if (this.#needs.clock.wallMs() > connection.notAfterMs) throw new Error('its certificate has expired')
      stream = request(connection, target, method)
      status = await this.#statusOf(stream)
      if (status === USE_STATUS.open) return stream
      throw new Error(REFUSALS[status] ?? `it responded with status ${status}`)
    } catch (error) {
      stream?.close(constants.NGHTTP2_CANCEL)
      stream?.resume()
      if ((status === undefined || status === USE_STATUS.expired) && this.#current.get(nodeId) === dialled) {
        this.#current.delete(nodeId)
        if (connection) release(connection)
      }
      throw error
    }
  }

  #statusOf(stream: ClientHttp2Stream): Promise<number> {
    return this.#step(async (signal) => {
      const closed = once(stream, 'close', { signal }).then(() =>
        Promise.reject(new Error('the connection was closed')),
      )
      const [headers] = (await Promise.race([once(stream, 'response', { signal }), closed])) as [{ ':status': number }]
      return headers[':status']
    })
  }

  #dial(nodeId: NodeId): Promise<Connection> {
    const dialled: Promise<Connection> = this.#step(async (signal) => {
      const { socket, serial, notAfterMs } = await this.#needs.connect(nodeId, signal)
      const upgraded = await upgradeToTunnels(socket, { host: nodeId }, signal, USES_PROTOCOL)
      const session = connectTunnels(upgraded, TUNNEL_WINDOW_BYTES)
      const connection = { session, serial, notAfterMs, holders: 1 }
      this.#all.add(connection)
      watchSession(this.#needs.clock, session)
      adaptWindows(session, this.#needs.clock)
      session.once('close', () => {
        this.#all.delete(connection)
        if (this.#current.get(nodeId) === dialled) this.#current.delete(nodeId)
      })
      return connection
    })
    return dialled
  }

  #step<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const late = (): Error => new Error(`it did not respond within ${STEP_MS_MAX / 1_000} s`)
    return withDeadline(this.#needs.clock, STEP_MS_MAX, { signal: this.#stopping.signal, late }, work)
  }
}

function request(connection: Connection, target: string, method: string): ClientHttp2Stream {
  const stream = connection.session.request({ ':method': method, ':path': TUNNEL_PATH, [SERVICE_HEADER]: target })
  connection.holders++
  return stream.on('error', () => {}).once('close', () => release(connection))
}

/** Closes a connection only after its last tunnel, because a closing session cannot send the pings that keep idle tunnels alive. */
function release(connection: Connection): void {
  if (--connection.holders === 0) connection.session.close()
}

const REFUSALS: Readonly<Record<number, string>> = {
  [USE_STATUS.expired]: 'it no longer accepts the certificate of this node',
  [USE_STATUS.forbidden]: 'its plan does not permit this use',
  [USE_STATUS.unavailable]: 'no instance accepts connections on that port',
}
