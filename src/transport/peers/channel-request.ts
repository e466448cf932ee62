import type { TLSSocket } from 'node:tls'
import { type ErrorCode, isErrorCode } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { Clock } from '../../base/time.ts'
import type { ConnectionFacts } from '../connection-facts.ts'
import { unreachable } from '../dial/connect-tls.ts'
import type { PeerConnection } from '../dial/connect-to-peer.ts'
import type { ProtocolConnection } from '../transport.ts'
import { type DialId, formatDialId, parseDialId } from './dial-id.ts'

/* The opening of a channel. Each side sends one line of JSON, after which frames are sent directly over the TLS connection. */

/** The ALPN protocol name (RFC 7301). */
export const CHANNEL_PROTOCOL = 'p2p/2'

/** A node's request to open a channel. */
export interface ChannelRequest {
  dial: DialId
  /** Whether the new channel replaces a working one, which stays open for calls in flight. */
  isMove: boolean
}

/** The reason a channel request was refused. */
export interface ChannelRefusal {
  /** An HTTP status code. */
  status: number
  detail: string
  code?: ErrorCode | undefined
}

type ChannelResponse = { isOpen: true; peerDial: DialId } | ({ isOpen: false } & ChannelRefusal)

/** A pending channel request. The sender has not been authorised yet. */
export interface IncomingRequest {
  readonly connection: ConnectionFacts
  /** Undefined if the request is not valid. */
  readonly asked: ChannelRequest | undefined
  /** @returns undefined if the peer has already disconnected */
  accept(ownDial: DialId): TLSSocket | undefined
  refuse(refusal: ChannelRefusal): void
}

/** A node of 3.20 uses each of these only if the peer's opening line announces it. */
const FEATURES = { fragments: true, streams: true, keepsStreams: true, wideStreams: true }

/** Maximum size of the opening request or response. */
const OPENING_BYTES_MAX = 4 * 1024
const LINE_FEED = 0x0a

/**
 * Requests a channel from a verified peer. Closes the connection if no channel is opened.
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE
 * @throws the signal's reason if aborted
 */
export async function requestChannel(
  { socket, address }: PeerConnection,
  { dial, isMove }: ChannelRequest,
  signal: AbortSignal,
): Promise<ChannelResponse> {
  const cut = (): void => void socket.destroy()
  signal.addEventListener('abort', cut, { once: true })
  if (signal.aborted) cut()
  else socket.write(lineOf({ dial: formatDialId(dial), move: isMove, ...FEATURES }))
  const response = await readOpening(socket)
  signal.removeEventListener('abort', cut)
  signal.throwIfAborted()
  if (!response) throw unreachable(address, 'the connection closed before the peer responded')

  const { status, detail, code } = response
  const peerDial = parseDialId(response['dial'])
  if (status === 200 && peerDial) return { isOpen: true, peerDial }
  cut()
  return {
    isOpen: false,
    status: typeof status === 'number' ? status : 0,
    detail: typeof detail === 'string' ? detail : 'its response is not valid',
    code: isErrorCode(code) ? code : undefined,
  }
}

/**
 * Reads the channel request from an incoming connection. Never rejects.
 * @param timeoutMs how long the peer may take to send its request, and to disconnect after a refusal
 * @returns undefined if the connection closed before a request arrived
 */
export async function readChannelRequest(
  { socket, connection }: ProtocolConnection,
  clock: Clock,
  timeoutMs: number,
): Promise<IncomingRequest | undefined> {
  const cut = (): void => void socket.destroy()
  let late = clock.after(timeoutMs, cut)
  socket.setNoDelay(true).once('close', () => late.cancel())
  const request = await readOpening(socket)
  late.cancel()
  if (!request) return undefined
  const dial = parseDialId(request['dial'])
  return {
    connection,
    asked: dial && { dial, isMove: request['move'] === true },
    accept(ownDial) {
      if (!socket.writable || !socket.readable) return undefined
      socket.write(lineOf({ status: 200, dial: formatDialId(ownDial), ...FEATURES }))
      return socket
    },
    refuse(refusal) {
      if (!socket.writable) return
      late = clock.after(timeoutMs, cut)
      socket.end(lineOf(refusal))
    },
  }
}

function lineOf(message: object): string {
  return `${JSON.stringify(message)}\n`
}

/**
 * Reads the first line and pauses the socket, leaving the remaining bytes unread.
 * @returns undefined if the connection closed first or the line is too long
 */
function readOpening(socket: TLSSocket): Promise<Record<string, unknown> | undefined> {
  if (socket.destroyed) return Promise.resolve(undefined)
  return new Promise((resolve) => {
    let bytes = Buffer.alloc(0)
    const onClose = (): void => resolve(undefined)
    const onData = (chunk: Buffer): void => {
      bytes = Buffer.concat([bytes, chunk])
      const end = bytes.subarray(0, OPENING_BYTES_MAX).indexOf(LINE_FEED)
      if (end === -1) {
        if (bytes.length >= OPENING_BYTES_MAX) socket.destroy()
        return
      }
      socket.pause().off('data', onData).off('close', onClose)
      if (end + 1 < bytes.length) socket.unshift(bytes.subarray(end + 1))
      resolve({ ...(tryParseJson(bytes.toString('utf8', 0, end)) as object | undefined) })
    }
    socket.on('data', onData).once('close', onClose)
  })
}
