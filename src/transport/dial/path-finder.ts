import type { Duplex } from 'node:stream'
import type { Credentials, RevocationList } from '../../base/secrets/credentials.ts'
import { codeOf, type ErrorCode, messageOf, TransportError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { PeerChannel, PeerTarget } from '../../base/cluster/peer.ts'
import { abortAfter } from '../../base/time.ts'
import type { PeersLimits } from '../peers/peers-limits.ts'
import type { Relay } from '../streams/relay.ts'
import { type RelayWatchNeeds, watchRelay } from '../streams/relay-watch.ts'
import { unreachable } from './connect-tls.ts'
import { connectToPeer, type PeerConnection } from './connect-to-peer.ts'
import { raceAddresses } from './race-addresses.ts'

/** Maximum number of addresses tried for one target; a node has a handful. */
const ADDRESSES_MAX = 16
/** Maximum number of nodes whose last dial is remembered. */
const REMEMBERED_MAX = 4_096

export interface PathFinderNeeds extends RelayWatchNeeds {
  credentials: Credentials
  revocations: RevocationList
  relay: Pick<Relay, 'channelsTo' | 'open'>
  timeoutFactor?: (nodeId: NodeId) => number
}

export interface PathFinderOptions {
  nodeId: NodeId
  cluster: () => string
  limits: PeersLimits
}

/** A channel moves to a direct path later, whereas a tunnel keeps its first path for as long as it is open. */
type Purpose = 'channel' | 'tunnels'

/** Connects to nodes over mutual TLS, either directly or inside a stream of a channel. */
export class PathFinder {
  readonly #needs: PathFinderNeeds
  readonly #options: PathFinderOptions
  /** Nodes whose last direct dial failed. */
  readonly #indirect = new Map<NodeId, 'carried' | 'unreachable'>()

  constructor(needs: PathFinderNeeds, options: PathFinderOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** Whether the last dial of this node failed on every path. */
  hasFailed(nodeId: NodeId): boolean {
    return this.#indirect.get(nodeId) === 'unreachable'
  }

  /**
   * Connects by the best path. The target's addresses get a head start over channels.
   * @throws {TransportError} with the code of the direct failure; the message also explains why no relay helped
   */
  async best(
    target: PeerTarget,
    protocols: readonly string[],
    signal: AbortSignal,
    purpose: Purpose,
  ): Promise<PeerConnection> {
    const { nodeId } = target
    if (nodeId === undefined) return this.direct(target, protocols, signal)

    // A channel never runs inside another channel to the same peer, because it would replace its own carrier.
    const isUsable = ({ peer }: PeerChannel): boolean => purpose === 'tunnels' || peer.nodeId !== nodeId
    const attempts: ((ended: AbortSignal) => Promise<PeerConnection>)[] = [
      (ended: AbortSignal) => this.direct(target, protocols, ended),
      (ended: AbortSignal) =>
        this.#carried(
          nodeId,
          isUsable,
          ended,
          (late) => late.socket.destroy(),
          async (stream, via, inTime) => ({
            ...(await this.#handshake(`${nodeId} via ${via.peer.nodeId}`, nodeId, protocols, inTime, stream)),
            via,
          }),
        ),
    ]
    try {
      const connection = await raceAddresses<PeerConnection, (typeof attempts)[number]>(
        this.#needs.clock,
        attempts,
        this.#headStartMs(nodeId, purpose),
        (attempt, ended) => attempt(ended),
        (late) => late.socket.destroy(),
        signal,
      )
      if (connection.via) this.#remember(nodeId, 'carried')
      if (purpose === 'tunnels') this.watchRelay(connection.socket, connection.via, target)
      return connection
    } catch (error) {
      if (!(error instanceof AggregateError)) throw error
      this.#remember(nodeId, 'unreachable')
      throw withRelayFailure(error.errors[0], error.errors[1])
    }
  }

  /** Connects to one of the target's addresses. */
  async direct(target: PeerTarget, protocols: readonly string[], signal: AbortSignal): Promise<PeerConnection> {
    const addresses = target.addresses.slice(0, ADDRESSES_MAX)
    const peerName = target.nodeId ?? 'the peer'
    if (addresses.length === 0) throw unreachable(peerName, 'no known address')
    try {
      const connection = await raceAddresses(
        this.#needs.clock,
        addresses,
        this.#options.limits.dialHeadStartMs,
        (address, ended) =>
          this.#inTime(
            target.nodeId,
            ended,
            () => unreachable(address, 'the connection timed out'),
            (inTime) => this.#handshake(address, target.nodeId, protocols, inTime),
          ),
        (late) => late.socket.destroy(),
        signal,
      )
      this.#indirect.delete(connection.peer.nodeId)
      return connection
    } catch (error) {
      throw error instanceof AggregateError ? noAddress(peerName, error.errors) : error
    }
  }

  /** Opens an unencrypted stream to a node's port through a channel. The caller must run TLS over it. */
  stream(nodeId: NodeId, signal: AbortSignal): Promise<Duplex> {
    const discard = (late: Duplex): void => void late.destroy()
    return this.#carried(
      nodeId,
      () => true,
      signal,
      discard,
      async (stream, via) => {
        this.watchRelay(stream, via, { nodeId, addresses: [] })
        return stream
      },
    )
  }

  /** See {@link watchRelay}. Call this for accepted connections; those that this node opens are watched already. */
  watchRelay(connection: Duplex, via: PeerChannel | undefined, farEnd: PeerTarget): void {
    watchRelay(this.#needs, connection, via, farEnd)
  }

  #headStartMs(nodeId: NodeId, purpose: Purpose): number {
    const { relayDelayMs, relayAgainDelayMs } = this.#options.limits
    const factor = this.#timeoutFactor(nodeId)
    if (!this.#indirect.has(nodeId)) return relayDelayMs * factor

    // The last dial may have failed only because the node was restarting.
    return purpose === 'tunnels' ? relayDelayMs : relayAgainDelayMs * factor
  }

  async #carried<T>(
    nodeId: NodeId,
    isUsable: (channel: PeerChannel) => boolean,
    signal: AbortSignal,
    discard: (late: T) => void,
    use: (stream: Duplex, via: PeerChannel, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { clock, relay } = this.#needs
    const channels = relay.channelsTo(nodeId).filter(isUsable)
    const attempt = (via: PeerChannel, ended: AbortSignal): Promise<T> =>
      this.#inTime(
        nodeId,
        ended,
        () => new Error('timed out'),
        async (inTime) => {
          const stream = await relay.open(via, nodeId, inTime)
          return use(stream, via, inTime).catch((error: unknown) => {
            stream.destroy()
            throw error
          })
        },
      )
    try {
      const headStartMs = this.#options.limits.relayDelayMs * this.#timeoutFactor(nodeId)
      return await raceAddresses(clock, channels, headStartMs, attempt, discard, signal)
    } catch (error) {
      if (!(error instanceof AggregateError)) throw error
      const relays = channels.map(({ peer }, index) => `${peer.nodeId}: ${messageOf(error.errors[index])}`)
      const message = `No relay reaches ${nodeId} (${relays.slice(0, 3).join('; ') || 'no other node is connected'})`
      throw new TransportError('P2P_TRANSPORT_UNREACHABLE', message, { relays })
    }
  }

  #handshake(
    address: string,
    nodeId: NodeId | undefined,
    protocols: readonly string[],
    signal: AbortSignal,
    stream?: Duplex,
  ): Promise<PeerConnection> {
    const expected = { cluster: this.#options.cluster(), nodeId, self: this.#options.nodeId }
    return connectToPeer(address, expected, this.#needs, signal, protocols, stream)
  }

  #inTime<T>(
    nodeId: NodeId | undefined,
    signal: AbortSignal,
    late: () => Error,
    task: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const limitMs = this.#options.limits.dialTimeoutMs * this.#timeoutFactor(nodeId)
    return abortAfter(this.#needs.clock, limitMs, { signal, late }, task)
  }

  #timeoutFactor(nodeId: NodeId | undefined): number {
    return nodeId === undefined ? 1 : (this.#needs.timeoutFactor?.(nodeId) ?? 1)
  }

  #remember(nodeId: NodeId, result: 'carried' | 'unreachable'): void {
    if (this.#indirect.size >= REMEMBERED_MAX) this.#indirect.clear()
    this.#indirect.set(nodeId, result)
  }
}

/** Combines the failures of all addresses into one error. If all failures have the same error code, the combined error keeps that code. */
function noAddress(peerName: string, failures: readonly unknown[]): TransportError {
  const codes = new Set(failures.map(codeOf))
  const code: ErrorCode = (codes.size === 1 ? [...codes][0] : undefined) ?? 'P2P_TRANSPORT_UNREACHABLE'
  const reasons = failures.map(messageOf)
  const message =
    reasons.length === 1 ? (reasons[0] as string) : `Cannot reach ${peerName} at any address: ${reasons.join('; ')}`
  return new TransportError(code, message, { reasons }, { cause: failures[0] })
}

/** Adds the relays' refusals to a direct failure, unless there was no relay to ask. */
function withRelayFailure(direct: TransportError, relayed: TransportError): TransportError {
  const { relays } = relayed.details as { relays: string[] }
  if (relays.length === 0) return direct
  const message = `${direct.message.replace(/\.$/, '')}. ${relayed.message}`
  return new TransportError(direct.code, message, { ...direct.details, relays }, { cause: direct.cause })
}
