import type { Duplex } from 'node:stream'
import { type ErrorCode, isErrorCode } from '../../../base/errors.ts'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import type { ConnectionFacts } from '../../connection-facts.ts'
import type { Pingable } from '../../session-probe.ts'
import type { DialId } from '../dial-id.ts'

/** The connection that carries a channel's frames: a TLS socket, or an HTTP/2 stream if the peer runs an earlier release. */
export interface Carrier {
  readonly stream: Duplex
  /** The carrier's native ping mechanism. If absent, the channel sends pings as frames. */
  readonly pings?: Pingable
  /** Whether the peer can reassemble fragments. Earlier releases cannot. */
  readonly acceptsFragments?: boolean
  /** Whether the peer accepts and relays streams. Earlier releases do not. */
  readonly acceptsStreams?: boolean
  /** Whether the peer keeps streams open after a channel has closed for calls. Releases before 3.3.0 do not. */
  readonly keepsStreams?: boolean
  /** Whether the peer accepts the larger stream windows of release 3.3.0. */
  readonly acceptsWideStreams?: boolean
  /** Resolves when the connection is closed. */
  readonly closed: Promise<void>
  /** Closes the connection after flushing pending writes. */
  end(): void
  destroy(): void
}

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

export type ChannelResponse =
  { isOpen: true; carrier: Carrier; peerDial: DialId } | ({ isOpen: false } & ChannelRefusal)

/** A pending channel request. The sender has not been authorised yet. */
export interface IncomingRequest {
  readonly connection: ConnectionFacts
  /** The channel protocol version that this node uses on the connection. */
  readonly version: string
  /** Undefined if the request is not valid for that version. */
  readonly asked: ChannelRequest | undefined
  /** @returns undefined if the peer has already disconnected */
  accept(ownDial: DialId): Carrier | undefined
  refuse(refusal: ChannelRefusal): void
}

/** Maximum size of the opening request or response. */
export const OPENING_BYTES_MAX = 4 * 1024

/** Parses a JSON object. Returns an empty object for invalid input. */
export function parseJsonObject(json: Buffer | undefined): Record<string, unknown> {
  return { ...(tryParseJson(json?.toString('utf8') ?? '') as object | undefined) }
}

export function refusalResponse(status: number, { detail, code }: Record<string, unknown>): ChannelResponse {
  return {
    isOpen: false,
    status,
    detail: typeof detail === 'string' ? detail : `it responded with status ${status}`,
    code: isErrorCode(code) ? code : undefined,
  }
}
