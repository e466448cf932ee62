import type { Lanes } from '../base/cluster/peer.ts'

/**
 * Carries the messages of an {@link RpcConnection} intact, either to another node or to a service process. Small messages sent in
 * the same callback are coalesced into one write.
 */
export interface RpcChannel {
  /** Name of the other end in messages: `node worker-1`, `service inventory#2`. */
  readonly label: string
  /** Aborted, with an error as reason, when either side has closed. */
  readonly closed: AbortSignal
  /** Absent if the channel sends all messages in order, ignoring their lanes. */
  readonly lanes?: Lanes | undefined
  /**
   * Queues a clone of one message.
   * @param rest second part of the message
   * @param lane marks the message as bulk data, which messages of other lanes or without a lane may overtake
   * @throws {TransportError} P2P_TRANSPORT_CHANNEL_CLOSED; P2P_TRANSPORT_OVERLOADED when the other end reads too slowly;
   *   P2P_TRANSPORT_TOO_LARGE
   */
  send(payload: Uint8Array, rest?: Uint8Array, lane?: number): void
  close(reason?: string): void
}
