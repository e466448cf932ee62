import type { NodeId, Principal } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel, Peers } from '../base/cluster/peer.ts'
import type { Clock } from '../base/time.ts'
import type { OutgoingRequest, Reply, ServedCall } from './call-types.ts'
import type { ReceivedCall } from './call.ts'
import { callFromPeer, type ReceivedHeader } from './call-header.ts'
import type { RpcChannel } from './rpc-channel.ts'
import type { RawJson } from './raw-json.ts'
import { createRpcConnection, type RpcConnection } from './rpc-connection.ts'

export interface PeerRpcNeeds {
  clock: Clock
  log: Logger
  peers: Peers
  /** Starts a call that came from a peer. @throws {RpcError} when there is no such method */
  serve(method: string, params: RawJson | undefined, call: ReceivedCall, reply: Reply): ServedCall
}

/** Keeps an {@link RpcConnection} on each channel to another node. */
export class PeerRpc {
  readonly #needs: PeerRpcNeeds
  readonly #links = new Map<PeerChannel, RpcConnection>()

  constructor(needs: PeerRpcNeeds) {
    this.#needs = needs
  }

  start(): void {
    this.#needs.peers.handle('rpc', (channel, payload) => this.#linkOf(channel)?.receive(payload))
  }

  /** Fails all in-flight calls in both directions. */
  stop(): void {
    for (const link of this.#links.values()) link.end(new Error('this node is stopping'))
    this.#links.clear()
  }

  /** Returns the number of in-flight calls to `nodeId`. */
  inFlight(nodeId: NodeId): number {
    const channel = this.#needs.peers.get(nodeId)
    return (channel && this.#links.get(channel)?.pending) ?? 0
  }

  tableSizes(): { channels: number; calling: number; serving: number } {
    let calling = 0
    let serving = 0
    for (const link of this.#links.values()) {
      calling += link.pending
      serving += link.serving
    }
    return { channels: this.#links.size, calling, serving }
  }

  /** @throws the same errors as {@link RpcConnection.call} */
  call(channel: PeerChannel, call: OutgoingRequest): Promise<unknown> {
    return new Promise((resolve, reject) => this.begin(channel, call, { resolve, reject }))
  }

  /** Starts a call on this channel; see {@link RpcConnection.begin}. */
  begin(channel: PeerChannel, call: OutgoingRequest, reply: Reply): void {
    const link = this.#linkOf(channel)
    if (link) link.begin(call, reply)
    else reply.reject(channel.closed.reason)
  }

  /** @returns undefined when the channel is closed */
  #linkOf(channel: PeerChannel): RpcConnection | undefined {
    const known = this.#links.get(channel)
    if (known) return known
    if (channel.closed.aborted) return undefined
    const { clock, log } = this.#needs
    const callers = new Callers(channel)
    const link = createRpcConnection({
      clock,
      log,
      channel: linkChannel(channel),
      serve: (method, params, context, reply) => this.#needs.serve(method, params, callers.callOf(context), reply),
    })
    this.#links.set(channel, link)
    channel.closed.addEventListener('abort', () => this.#links.delete(channel), { once: true })
    return link
  }
}

function linkChannel(channel: PeerChannel): RpcChannel {
  return {
    label: `node ${channel.peer.nodeId}`,
    closed: channel.closed,
    lanes: channel.lanes,
    send: (payload, rest, lane) => channel.send('rpc', payload, rest, lane),
    close: (reason) => channel.close(reason),
  }
}

/** Maximum number of cached caller identities per peer. This is more than the number of services that a node can run. */
const SERVICES_MAX = 1_024

/**
 * Determines the caller of a request. Every request is authenticated as the node at the other end. If the header names a user, the call runs
 * with that user's rights, which never exceed the node's rights.
 */
class Callers {
  readonly #channel: PeerChannel
  readonly #services = new Map<string | undefined, Principal>()

  constructor(channel: PeerChannel) {
    this.#channel = channel
  }

  callOf(header: ReceivedHeader): ReceivedCall {
    const { person, service } = header
    const caller: Principal = person ? { kind: 'person', name: person.name, role: person.role } : this.#node(service)
    return callFromPeer(header, caller, this.#channel.peer)
  }

  #node(service: string | undefined): Principal {
    const known = this.#services.get(service)
    if (known) return known
    if (this.#services.size >= SERVICES_MAX) this.#services.clear()
    const { nodeId, role } = this.#channel.peer
    const principal: Principal = { kind: 'node', nodeId, role, ...(service !== undefined && { service }) }
    this.#services.set(service, principal)
    return principal
  }
}
