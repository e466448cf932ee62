import { request } from 'node:http'
import { type ClientHttp2Session, connect, performServerHandshake, type ServerHttp2Session } from 'node:http2'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { TransportError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import { keepReading } from '../../transport/index.ts'
import { SessionWatch } from './session-watch.ts'
import {
  CONNECTION_MEMORY_MB,
  CONNECTION_WINDOW_BYTES,
  TUNNEL_WINDOW_BYTES,
  TUNNELS_MAX,
  TUNNELS_PATH,
  TUNNELS_PROTOCOL,
} from './tunnel-protocol.ts'
import { TunnelWindows } from './tunnel-windows.ts'

/** Maximum number of unanswered pings. On a slow link, their replies can wait behind a transfer. */
const PINGS_MAX = 120
/** The side that opens tunnels pings at least every other second, so the side that accepts them pings only after this many seconds of silence. */
const SERVER_IDLE_CHECKS = 5
/**
 * Limit on HTTP/2 stream resets. Every cancelled download resets its tunnel, so a low limit would cause the connection to be closed in normal
 * use.
 */
const RESETS_MAX = 100_000

/** Upgrades the connection to the HTTP/2 tunnel protocol. @throws {TransportError} P2P_TRANSPORT_UNREACHABLE if the peer refuses */
export function upgradeToTunnels(
  socket: TLSSocket,
  headers: Readonly<Record<string, string>>,
  signal: AbortSignal,
  protocol = TUNNELS_PROTOCOL,
): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const incoming = request({
      createConnection: () => socket,
      path: TUNNELS_PATH,
      headers: { ...headers, connection: 'Upgrade', upgrade: protocol },
      signal,
    })
    incoming.once('error', reject)
    incoming.once('response', (response) => {
      socket.destroy()
      const message = `the peer refused the tunnel upgrade (${response.statusCode})`
      reject(new TransportError('P2P_TRANSPORT_UNREACHABLE', message))
    })
    incoming.once('upgrade', (_response, upgraded, head) => {
      if (head.length > 0) upgraded.unshift(head)
      if (upgraded.writableLength === 0) return resolve(upgraded)
      // Inside a channel, the response can arrive before the request's write has completed. Node.js aborts if HTTP/2 writes in that state.
      upgraded.once('error', reject)
      upgraded.write('', (error) => (error ? reject(error) : resolve(upgraded)))
    })
    incoming.end()
  })
}

/** Accepts the upgrade. The socket is passed to `take` only after the response is written, because HTTP/2 must not take it over earlier. */
export function acceptTunnels(socket: Duplex, take: () => void, protocol = TUNNELS_PROTOCOL): void {
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nupgrade: ${protocol}\r\nconnection: Upgrade\r\n\r\n`, () => {
    if (!socket.destroyed) take()
  })
}

/** Starts the HTTP/2 session of the side that opens tunnels. */
export function connectTunnels(socket: Duplex): ClientHttp2Session {
  const session = connect('https://node', {
    createConnection: () => keepReading(socket),
    maxOutstandingPings: PINGS_MAX,
    maxSessionMemory: CONNECTION_MEMORY_MB,
    peerMaxConcurrentStreams: TUNNELS_MAX,
    settings: { initialWindowSize: TUNNEL_WINDOW_BYTES, enablePush: false },
  })
  session.once('connect', () => session.destroyed || session.setLocalWindowSize(CONNECTION_WINDOW_BYTES))
  // The error is also emitted on each stream.
  session.on('error', () => {})
  return session
}

/** Starts the HTTP/2 session of the side that accepts tunnels. */
export function serveTunnels(socket: Duplex, clock: Clock, isPeerDead?: () => boolean): ServerHttp2Session {
  const session = performServerHandshake(socket, {
    maxSessionMemory: CONNECTION_MEMORY_MB,
    settings: { maxConcurrentStreams: TUNNELS_MAX, initialWindowSize: TUNNEL_WINDOW_BYTES },
    maxOutstandingPings: PINGS_MAX,
    streamResetBurst: RESETS_MAX,
    streamResetRate: RESETS_MAX,
  })
  session.setLocalWindowSize(CONNECTION_WINDOW_BYTES)
  const { pings } = new SessionWatch(session, clock, { idleChecks: SERVER_IDLE_CHECKS, isPeerDead })
  const windows = new TunnelWindows(session, clock, pings)
  return session.on('error', () => {}).on('stream', (tunnel) => windows.add(tunnel))
}
