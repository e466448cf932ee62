import type { Duplex } from 'node:stream'
import { type ErrorCode, isErrorCode } from '../../../base/errors.ts'
import type { ConnectionFacts } from '../../connection-facts.ts'
import type { Pingable } from '../../session-probe.ts'
import type { DialId } from '../dial-id.ts'

/** What the frames of a channel travel on: a TLS connection, or a stream of HTTP/2 to a node of an earlier release. */
export interface Carrier {
  readonly stream: Duplex
  /** Pings of the carrier's own protocol. Without them the channel sends its pings as frames. */
  readonly pings?: Pingable
  /** Resolves when the connection is closed. */
  readonly closed: Promise<void>
  /** Closes the connection behind what was written. */
  end(): void
  destroy(): void
}

/** What a node says when it asks for a channel. */
export interface ChannelRequest {
  dial: DialId
  /** It replaces a working channel, which stays open for calls in flight. */
  isMove: boolean
}

/** Why there is no channel. */
export interface Refusal {
  /** As in HTTP. */
  status: number
  detail: string
  code?: ErrorCode | undefined
}

export type ChannelAnswer = { isOpen: true; carrier: Carrier; peerDial: DialId } | ({ isOpen: false } & Refusal)

/** A request for a channel that waits for its answer. Anybody may have sent it. */
export interface IncomingRequest {
  readonly connection: ConnectionFacts
  /** Of the channel protocol, as this node speaks it on that connection. */
  readonly version: string
  /** Undefined when it is not of that version. */
  readonly asked: ChannelRequest | undefined
  /** @returns undefined when the peer has gone meanwhile */
  accept(ownDial: DialId): Carrier | undefined
  refuse(refusal: Refusal): void
}

/** Longest request or answer that is read. */
export const OPENING_BYTES_MAX = 4 * 1024

/** The members of a JSON object; none of anything else. */
export function membersOf(json: Buffer | undefined): Record<string, unknown> {
  try {
    return { ...JSON.parse(json?.toString('utf8') ?? '') }
  } catch {
    return {}
  }
}

export function refusedAnswer(status: number, { detail, code }: Record<string, unknown>): ChannelAnswer {
  return {
    isOpen: false,
    status,
    detail: typeof detail === 'string' ? detail : `it answered ${status}`,
    code: isErrorCode(code) ? code : undefined,
  }
}
