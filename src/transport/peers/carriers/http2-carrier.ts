import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type Http2Session,
  type Http2Stream,
  type IncomingHttpHeaders,
  type IncomingHttpStatusHeader,
} from 'node:http2'
import type { TLSSocket } from 'node:tls'
import { readBody } from '../../body.ts'
import { unreachable } from '../../dial/connect-tls.ts'
import type { PeerConnection } from '../../dial/connect-to-peer.ts'
import { keepReading } from '../../keep-reading.ts'
import { respondHttp2, problem } from '../../route.ts'
import type { StreamRequest } from '../../transport.ts'
import { formatDialId, parseDialId } from '../dial-id.ts'
import {
  type Carrier,
  type ChannelResponse,
  type ChannelRequest,
  type IncomingRequest,
  parseJsonObject,
  OPENING_BYTES_MAX,
  refusalResponse,
} from './carrier.ts'

/* Version 1 of the channel protocol, used by earlier releases. Frames travel on a single HTTP/2 stream. */

export const CHANNEL_PATH = '/p2p/v1/channel'
const VERSION = '1'
const MOVE_HEADER = 'p2p-move'

/**
 * Flow-control window size (RFC 9113 section 5.2) for a channel's stream and session. The default window allows only 64 KiB per round trip,
 * which is 1.3 MB/s at a round-trip time of 50 ms. A 4 MiB window saturates a 1 Gbit/s link at 32 ms.
 */
const WINDOW_BYTES = 4 * 1024 * 1024

/**
 * Requests a channel from a verified peer on a dedicated connection. Closes the connection if no channel is opened.
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE
 * @throws the signal's reason if aborted
 */
export async function requestOverHttp2(
  { socket, address }: PeerConnection,
  request: ChannelRequest,
  signal: AbortSignal,
): Promise<ChannelResponse> {
  const session = connect(`https://${address}`, {
    createConnection: () => keepReading(socket),
    settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
  })
  // Session errors are reported through the stream.
  session.on('error', () => {})
  const onAbort = (): void => session.destroy()
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    signal.throwIfAborted()
    const { stream, headers } = await sendRequest(session, address, request)
    const peerDial = parseDialId(headers['p2p-dial'])
    if (headers[':status'] === 200 && peerDial && !stream.destroyed)
      return { isOpen: true, carrier: carrierOn(stream, session, socket), peerDial }
    const body = await readBody(stream, OPENING_BYTES_MAX, headers['content-length'])
    session.destroy()
    return refusalResponse(headers[':status'] ?? 0, parseJsonObject(body))
  } catch (error) {
    session.destroy()
    throw signal.aborted ? signal.reason : error
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}

/** Wraps an incoming HTTP/2 stream as a channel request. */
export function incomingOverHttp2({ stream, headers, connection }: StreamRequest): IncomingRequest {
  const dial = headers['p2p-protocol'] === VERSION ? parseDialId(headers['p2p-dial']) : undefined
  return {
    connection,
    version: VERSION,
    asked: dial && { dial, isMove: headers[MOVE_HEADER] === '1' },
    accept(ownDial) {
      const { session } = stream
      if (stream.destroyed || stream.closed || !session) return undefined
      session.settings({ initialWindowSize: WINDOW_BYTES })
      stream.respond({ ':status': 200, 'p2p-protocol': VERSION, 'p2p-dial': formatDialId(ownDial) })
      return carrierOn(stream, session)
    },
    refuse({ status, detail, code }) {
      if (stream.destroyed || stream.closed) return
      respondHttp2(stream, problem(status, 'Channel refused', detail, code))
      stream.close()
    },
  }
}

/** @param socket set only for outgoing connections; the server owns the sockets that it accepts */
function carrierOn(stream: Http2Stream, session: Http2Session, socket?: TLSSocket): Carrier {
  session.setLocalWindowSize(WINDOW_BYTES)
  return {
    stream,
    pings: session,
    closed: new Promise((resolve) => session.once('close', resolve)),
    end() {
      stream.end()
      session.close()
    },
    destroy() {
      const wasClosing = session.closed
      session.destroy()
      // A closing session waits for the peer to close its side, which a hung machine never does.
      if (wasClosing) socket?.destroy()
    },
  }
}

type ResponseHeaders = IncomingHttpHeaders & IncomingHttpStatusHeader

function sendRequest(
  session: ClientHttp2Session,
  address: string,
  { dial, isMove }: ChannelRequest,
): Promise<{ stream: ClientHttp2Stream; headers: ResponseHeaders }> {
  return new Promise((resolve, reject) => {
    const headers = {
      ':method': 'POST',
      ':path': CHANNEL_PATH,
      'content-type': 'application/octet-stream',
      'p2p-protocol': VERSION,
      'p2p-dial': formatDialId(dial),
      ...(isMove && { [MOVE_HEADER]: '1' }),
    }
    const stream = session.request(headers, { endStream: false })
    const onLost = (): void => reject(unreachable(address, 'the connection closed before the peer responded'))
    stream.once('close', onLost)
    stream.on('error', onLost)
    stream.once('response', (response) => resolve({ stream, headers: response }))
  })
}
