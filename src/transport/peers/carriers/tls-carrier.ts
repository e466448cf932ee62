import type { TLSSocket } from 'node:tls'
import type { Clock } from '../../../base/time.ts'
import { unreachable } from '../../dial/connect-tls.ts'
import type { PeerConnection } from '../../dial/connect-to-peer.ts'
import type { ProtocolConnection } from '../../transport.ts'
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

/* Version 2 of the channel protocol. Each side sends one line of JSON, after which frames are sent directly over the TLS connection. */

const VERSION = '2'
/** The ALPN protocol name (RFC 7301). */
export const CHANNEL_PROTOCOL = `p2p/${VERSION}`

/** The optional features that this node announces in its opening line. */
const FEATURES = { fragments: true, streams: true, keepsStreams: true, wideStreams: true }

const LINE_FEED = 0x0a

/**
 * Requests a channel from a verified peer. Closes the connection if no channel is opened.
 * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE
 * @throws the signal's reason if aborted
 */
export async function requestOverTls(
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
  const { status } = response
  const peerDial = parseDialId(response['dial'])
  if (status === 200 && peerDial) return { isOpen: true, carrier: carrierOn(socket, response), peerDial }
  cut()
  return refusalResponse(typeof status === 'number' ? status : 0, response)
}

/**
 * Reads the channel request from an incoming connection. Never rejects.
 * @param timeoutMs how long the peer may take to send its request, and to disconnect after a refusal
 * @returns undefined if the connection closed before a request arrived
 */
export async function incomingOverTls(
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
    version: VERSION,
    asked: dial && { dial, isMove: request['move'] === true },
    accept(ownDial) {
      if (!socket.writable || !socket.readable) return undefined
      socket.write(lineOf({ status: 200, dial: formatDialId(ownDial), ...FEATURES }))
      return carrierOn(socket, request)
    },
    refuse(refusal) {
      if (!socket.writable) return
      late = clock.after(timeoutMs, cut)
      socket.end(lineOf(refusal))
    },
  }
}

/** @param opening the peer's first line */
function carrierOn(socket: TLSSocket, opening: Record<string, unknown>): Carrier {
  return {
    stream: socket,
    acceptsFragments: opening['fragments'] === true,
    acceptsStreams: opening['streams'] === true,
    keepsStreams: opening['keepsStreams'] === true,
    acceptsWideStreams: opening['wideStreams'] === true,
    closed: new Promise((resolve) => (socket.closed ? resolve() : socket.once('close', () => resolve()))),
    end: () => void socket.end(),
    destroy: () => void socket.destroy(),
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
      resolve(parseJsonObject(bytes.subarray(0, end)))
    }
    socket.on('data', onData).once('close', onClose)
  })
}
