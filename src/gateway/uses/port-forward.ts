/*
 * `p2p forward` upgrades a connection to the coordinator's API, and then speaks the protocol of `uses` (see use-protocol.ts). The upgrade
 * request names the target, so a stream cannot choose another. The coordinator passes each stream on to an instance.
 */
import type { Http2Stream, ServerHttp2Session, ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { messageOf } from '../../base/errors.ts'
import { acceptStream } from '../../base/net/accept-stream.ts'
import type { Clock } from '../../base/time.ts'
import { reset, spliceTcp } from '../../runtime/index.ts'
import type { TunnelConnection } from '../tunnel/tunnel-connection.ts'
import { TunnelPool } from '../tunnel/tunnel-pool.ts'
import { serveTunnels } from '../tunnel/upgrade-to-tunnels.ts'
import { USE_STATUS } from './use-protocol.ts'

export const PORT_FORWARD_PROTOCOL = 'p2p-port-forward'

/** Serves an upgraded connection. @param connect rejects with the reason, which the client prints */
export function serveForward(
  socket: Duplex,
  clock: Clock,
  connect: () => Promise<Socket | Http2Stream>,
): ServerHttp2Session {
  const session = serveTunnels(socket, clock)
  const pass = async (stream: ServerHttp2Stream): Promise<void> => {
    const connection = await connect().catch(messageOf)
    const isFailure = typeof connection === 'string'
    if (stream.closed || stream.destroyed) return isFailure ? undefined : reset(connection.on('error', () => {}))
    stream.respond({ ':status': isFailure ? USE_STATUS.unavailable : USE_STATUS.open })
    if (isFailure) stream.resume().end(connection)
    else spliceTcp(stream, connection)
  }
  return session.on('stream', (stream) => {
    if (acceptStream(stream)) void pass(stream)
  })
}

/** The client's connections to the coordinator. */
export interface ForwardClient {
  /** Returns the connection for new streams, and dials if there is none. */
  connect: () => Promise<TunnelConnection>
  close(): void
}

/**
 * @param dial opens an upgraded connection
 * @param onClose called when any connection has closed
 */
export function connectForward(clock: Clock, dial: () => Promise<Duplex>, onClose: () => void): ForwardClient {
  const pool = new TunnelPool({
    clock,
    dial: async () => ({ socket: await dial(), detours: 0 }),
    onConnection: ({ session }) => void session.once('close', onClose),
  })
  return {
    connect: async () => (await pool.connect('coordinator')).connection,
    close: () => pool.cut('the forward has ended'),
  }
}

/** Opens one connection to the target. @throws {Error} with the reason if it does not accept that */
export async function openForward(client: ForwardClient): Promise<Http2Stream> {
  const connection = await client.connect()
  const { stream, status } = await connection.open({}).catch(async () => {
    if (connection.watch.isSilent) return (await client.connect()).open({})
    throw new Error('the connection to the coordinator was lost')
  })
  if (status !== USE_STATUS.open) throw new Error(await text(stream.end()))
  return stream
}

/**
 * Carries one local connection.
 * @param onReset called if the far side breaks the connection later
 * @throws {Error} with the reason if no instance accepts it
 */
export async function forwardConnection(client: ForwardClient, socket: Socket, onReset: () => void): Promise<void> {
  const stream = await openForward(client)
  stream.once('close', () => {
    if (stream.rstCode && !socket.destroyed) onReset()
  })
  spliceTcp(stream, socket)
}
