import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { type WebSocket, WebSocketServer } from 'ws'
import { codeOf, RpcError } from '../../base/errors.ts'
import { ANONYMOUS, principalLabel } from '../../base/cluster/identity.ts'
import { isFromOwnPage } from '../auth/session-cookie.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { problemOf } from '../server/problem.ts'
import { refuseUpgrade } from '../server/refuse-upgrade.ts'
import { recordRejectedToken } from '../server/rejected-tokens.ts'
import { traceIdOf } from '../server/trace.ts'
import { createWatcherSlots, type WatcherLimits } from '../server/watcher-slots.ts'
import { MESSAGE_BYTES_MAX } from './client-message.ts'
import type { SocketOpener } from './dashboard-socket.ts'

/** Maximum number of open dashboards, per user and overall. */
const SOCKET_LIMITS: WatcherLimits = { perCaller: 128, overall: 256 }

/** The name under which the WebSocket route appears in the access table and the audit log. */
const SOCKET_ROUTE = 'GET /ws/dashboard'

type SocketAcceptorNeeds = Pick<
  RouteNeeds,
  'audit' | 'counts' | 'dashboard' | 'gate' | 'membership' | 'random' | 'transport'
>

/** Authorises and accepts dashboard WebSocket connections. */
export class SocketAcceptor {
  readonly #needs: SocketAcceptorNeeds
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: MESSAGE_BYTES_MAX,
    // A message is compressed once for all sockets, so its compression must not depend on earlier messages.
    perMessageDeflate: { serverNoContextTakeover: true, clientNoContextTakeover: true },
  })
  readonly #slots = createWatcherSlots(SOCKET_LIMITS)
  #isClosed = false

  constructor(needs: SocketAcceptorNeeds) {
    this.#needs = needs
  }

  /** Stops accepting connections. */
  close(): void {
    this.#isClosed = true
  }

  /** Opens a WebSocket or sends an error response. Never rejects. */
  async upgrade(
    request: IncomingMessage,
    { socket, head }: { socket: Duplex; head: Buffer },
    onOpen: (webSocket: WebSocket, opener: SocketOpener) => void,
  ): Promise<void> {
    // Ignore connection errors until the WebSocket takes over.
    const onError = (): void => {}
    socket.on('error', onError)
    try {
      const opener = await this.#admit(request)
      const slot = this.#slots.take(opener.caller)
      // Free the slot no matter how the connection closes, even if it closes during the handshake.
      socket.once('close', () => slot[Symbol.dispose]())
      if (socket.destroyed) return
      declineSmallWindow(request)
      this.#server.handleUpgrade(request, socket, head, (webSocket) => onOpen(webSocket, opener))
      this.#needs.counts.add(SOCKET_ROUTE, 101)
    } catch (error) {
      this.#refuse(request, socket, error)
    } finally {
      socket.off('error', onError)
    }
  }

  async #admit(request: IncomingMessage): Promise<SocketOpener> {
    const { gate, transport, membership } = this.#needs
    const { headers } = request
    if (pathOf(request) !== '/ws/dashboard') {
      throw new RpcError('P2P_HTTP_NOT_FOUND', 'The only WebSocket endpoint on this node is /ws/dashboard')
    }
    const connection = transport.facts(request)
    const caller = await gate.admit(SOCKET_ROUTE, { headers, connection })
    if (caller.kind !== 'person') throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only users can open the dashboard')
    // Browsers let any page open a WebSocket and send cookies with it, so a cross-origin page can be detected only by the origin headers.
    if (!isFromOwnPage(headers)) {
      throw new RpcError(
        'P2P_RPC_ACCESS_DENIED',
        `Origin ${String(headers.origin)} is not allowed to open the dashboard WebSocket`,
      )
    }
    if (request.method !== 'GET' || headers.upgrade?.toLowerCase() !== 'websocket') {
      throw new RpcError('P2P_HTTP_UPGRADE_REQUIRED', '/ws/dashboard supports only WebSocket upgrades')
    }
    if (!this.#needs.dashboard) throw coordinatorOnly(membership, 'store cluster metrics')
    if (this.#isClosed) throw new RpcError('P2P_HTTP_STOPPING', 'The node is stopping')
    return { caller, headers, connection }
  }

  #refuse(request: IncomingMessage, socket: Duplex, error: unknown): void {
    const { counts, random, audit, transport } = this.#needs
    const place = { path: pathOf(request), traceId: traceIdOf(request.headers, random) }
    const problem = problemOf(error, place)
    const { status } = problem
    const code = codeOf(error)
    const action = { act: SOCKET_ROUTE, from: transport.facts(request).remoteAddress, traceId: place.traceId }
    // Treat any cross-origin attempt as an attack, whether or not it carried a cookie.
    if (code !== undefined && (code === 'P2P_RPC_ACCESS_DENIED' || !isFromOwnPage(request.headers))) {
      audit?.refused({ ...action, who: principalLabel(ANONYMOUS), target: request.headers.origin ?? '' }, code)
    } else recordRejectedToken(audit, error, action)
    counts.add(place.path === '/ws/dashboard' ? SOCKET_ROUTE : undefined, status)
    refuseUpgrade(socket, problem)
  }
}

/**
 * Disables compression for a client that asks for a smaller compression window. Each message is compressed only once for all sockets, and that
 * compression uses the full window.
 */
function declineSmallWindow({ headers }: IncomingMessage): void {
  const offer = headers['sec-websocket-extensions']
  if (offer?.includes('server_max_window_bits')) delete headers['sec-websocket-extensions']
}

function pathOf(request: IncomingMessage): string {
  return (request.url ?? '').split('?', 1)[0] as string
}
