import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { assert } from '../../base/assert.ts'
import { toHex } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import type { Credentials, RevocationList } from '../../base/secrets/credentials.ts'
import { type ErrorCode, messageOf, TransportError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import {
  FRAME_KINDS,
  type FrameHandler,
  type FrameKind,
  type PeerChannel,
  type PeerTarget,
  type ReleasablePeers,
} from '../../base/cluster/peer.ts'
import type { Random } from '../../base/random.ts'
import { SharedTask } from '../../base/async/shared-task.ts'
import { abortAfter, type Clock, type Timer } from '../../base/time.ts'
import {
  CHANNEL_PROTOCOL,
  type ChannelRefusal,
  type ChannelRequest,
  type IncomingRequest,
  readChannelRequest,
  requestChannel,
} from './channel-request.ts'
import { Channel, RELEASED_KIND } from './channel.ts'
import { unreachable } from '../dial/connect-tls.ts'
import type { PeerConnection } from '../dial/connect-to-peer.ts'
import { PathFinder } from '../dial/path-finder.ts'
import { type DialId, isLaterDial, isOtherRun } from './dial-id.ts'
import { EarlyFrames } from './early-frames.ts'
import { formatHostPort, parseHostPort } from '../host-port.ts'
import { DEFAULT_PEERS_LIMITS, type PeersLimits, TURN_BYTES } from './peers-limits.ts'
import { serialOf } from '../peer-certificate.ts'
import { Relay } from '../streams/relay.ts'
import type { ProtocolConnection, Transport } from '../transport.ts'
import { TrustedIssuers } from '../trusted-issuers.ts'
import { TurnShare } from '../turn-share.ts'

export interface PeersNeeds {
  transport: Pick<Transport, 'protocol' | 'accept'>
  clock: Clock
  random: Random
  log: Logger
  credentials: Credentials
  revocations: RevocationList
  /**
   * Returns the expiry of a node's newest known certificate in Unix milliseconds, or 0 if unknown (the default). The node may have renewed its
   * certificate since the channel was opened.
   */
  certifiedUntil?: (nodeId: NodeId) => number
  /** Returns how many times as long as usual a node may take to respond (default 1). Redialling an overloaded node would only add to its load. */
  timeoutFactor?: (nodeId: NodeId) => number
  /** Called when a peer rejects this node. */
  onNotAccepted?: (peer: NodeIdentity, refusal: NotAccepted) => void
}

/** The reason a peer rejected this node. */
export interface NotAccepted {
  reason: string
  /** True if another machine was already using this node's identity; false if the certificate was rejected. */
  isClone: boolean
  /** The peer's address, if it knows that the certificate has been revoked. `reason` then names the serial. */
  revokedBy?: string
}

export interface PeersOptions {
  nodeId: NodeId
  cluster: string | (() => string)
  limits?: Partial<PeersLimits>
}

const PROTOCOLS = [CHANNEL_PROTOCOL]

/**
 * An open channel. `peerDial` identifies the last request that the peer is known to have made before the channel opened. It is used to
 * recognise older requests that arrive late.
 */
interface Registered {
  channel: Channel
  peerDial: DialId
  verified: VerifiedPeer
  /** The channel to the relay, if this channel is relayed. */
  via: PeerChannel | undefined
}

/** How the other end of a channel was verified. */
interface VerifiedPeer {
  issuer: X509Certificate | undefined
  /** Expiry of the peer's certificate in Unix milliseconds. */
  notAfterMs: number
  /** The root certificates that were trusted when the peer was verified, as PEM. */
  verifiedUnder: string
}

/** Dials, accepts and mutually verifies peers, and keeps at most one active channel per peer (docs/internals/transport.md). */
export class ChannelRegistry implements ReleasablePeers, Component {
  readonly name = 'peers'
  readonly #needs: PeersNeeds
  readonly #clock: Clock
  readonly #log: Logger
  readonly #nodeId: NodeId
  readonly #cluster: () => string
  readonly #limits: PeersLimits
  readonly #relay: Relay
  /** The individual paths that `connect` chooses from. */
  readonly paths: PathFinder

  readonly #handlers: (FrameHandler | undefined)[] = []
  readonly #early = new EarlyFrames()
  readonly #openListeners = new Set<(channel: PeerChannel) => void>()
  readonly #closeListeners = new Set<(channel: PeerChannel) => void>()

  #isRunning = false
  #instance = ''
  #dialCount = 0
  #timer: Timer | undefined
  #unsubscribe: (() => void) | undefined
  readonly #issuers: TrustedIssuers
  readonly #channels = new Map<NodeId, Registered>()
  /** Dials in progress, keyed by node ID, or by address list if the ID is unknown. */
  readonly #dials = new Map<string, SharedTask<PeerChannel>>()
  /** Outgoing channel requests that are awaiting a response. */
  readonly #requests = new Map<NodeId, SharedTask<PeerChannel>>()
  /** Incoming requests on hold because this node's own request to the same peer takes precedence. */
  readonly #parked = new Map<NodeId, () => void>()
  /** The peers' processes that may open no channel. */
  readonly #refused = new Map<NodeId, { dial: DialId; reason: string }>()
  /** Every channel whose socket is not closed yet. */
  readonly #unfinished = new Set<Channel>()

  constructor(needs: PeersNeeds, options: PeersOptions) {
    this.#needs = needs
    this.#clock = needs.clock
    this.#log = needs.log
    this.#nodeId = options.nodeId
    this.#issuers = new TrustedIssuers(needs.credentials)
    this.#limits = { ...DEFAULT_PEERS_LIMITS, ...options.limits }
    const { cluster } = options
    this.#cluster = typeof cluster === 'string' ? () => cluster : cluster
    const accept = needs.transport.accept.bind(needs.transport)
    this.#relay = new Relay({ ...needs, peers: this, accept }, this.#nodeId, this.#limits)
    this.#handlers[FRAME_KINDS.stream] = (channel, payload) => this.#relay.receive(channel, payload)
    this.paths = new PathFinder(
      { ...needs, relay: this.#relay, respondsWithout: (target, relay) => this.#respondsWithout(target, relay) },
      { nodeId: this.#nodeId, cluster: this.#cluster, limits: this.#limits },
    )
  }

  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    this.#instance = toHex(this.#needs.random.bytes(8))
    this.#isRunning = true
    this.#needs.transport.protocol(CHANNEL_PROTOCOL, (connection) => void this.#onConnection(connection))
    this.#unsubscribe = this.#needs.revocations.onChange(() => this.#cutRevoked())
    const check = (): void => {
      for (const channel of this.#unfinished) channel.checkAlive(this.#needs.timeoutFactor?.(channel.peer.nodeId))
    }
    this.#timer = this.#clock.every(this.#limits.checkMs, check, { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    this.#timer?.cancel()
    this.#unsubscribe?.()
    for (const dial of [...this.#dials.values(), ...this.#requests.values()]) dial.cancel(this.#stopped())
    for (const channel of this.#unfinished) channel.close('this node is stopping')
    await Promise.all([...this.#unfinished].map((channel) => channel.finished))
  }

  get(nodeId: NodeId): PeerChannel | undefined {
    return this.#channels.get(nodeId)?.channel
  }

  list(): PeerChannel[] {
    return [...this.#channels.values()].map(({ channel }) => channel)
  }

  open(target: PeerTarget, signal?: AbortSignal): Promise<PeerChannel> {
    if (!this.#isRunning) return Promise.reject(this.#stopped())
    const open = target.nodeId === undefined ? undefined : this.get(target.nodeId)
    if (open) return Promise.resolve(open)
    const key = target.nodeId ?? target.addresses.join(' ')
    return this.#dialOnce(key, (ended) => this.#dial(this.#connect(target, ended), undefined, ended)).join(signal)
  }

  /**
   * Replaces a working channel with a new channel to one of the given addresses. Calls in flight complete on the old channel, which closes
   * after `moveGraceMs`. The new channel is direct, unless the old one is relayed and no longer trusted.
   * @returns the channel now in use, which may be one that the peer opened first
   * @throws the same errors as {@link ReleasablePeers.open}, in which case the old channel stays in use
   */
  move(channel: PeerChannel, addresses: readonly string[], signal?: AbortSignal): Promise<PeerChannel> {
    if (!this.#isRunning) return Promise.reject(this.#stopped())
    const target = { nodeId: channel.peer.nodeId, addresses }
    return this.#move(channel, target, channel.relay !== undefined && this.untrusted().includes(channel)).join(signal)
  }

  /**
   * Opens a mutual TLS connection to a node by the best path: directly, inside the channel to that node, or through a relay.
   * @param protocols the ALPN names to offer
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, P2P_TRANSPORT_IDENTITY_MISMATCH
   */
  connect(target: PeerTarget, protocols: readonly string[], signal: AbortSignal): Promise<PeerConnection> {
    return this.#isRunning ? this.paths.best(target, protocols, signal, 'tunnels') : Promise.reject(this.#stopped())
  }

  /** Whether the peer replies to a ping on this channel within `limitMs`. */
  async ping(channel: PeerChannel, limitMs: number): Promise<boolean> {
    return channel instanceof Channel && channel.answers(limitMs)
  }

  /** Closes a peer's channel and tells the peer why. New channels from that peer are refused until its process restarts. */
  refuseProcess(channel: PeerChannel, reason: string): void {
    const { nodeId } = channel.peer
    const current = this.#channels.get(nodeId)
    if (current?.channel === channel) this.#refused.set(nodeId, { dial: current.peerDial, reason })
    channel.close(reason)
  }

  release(channel: PeerChannel): boolean {
    const current = this.#channels.get(channel.peer.nodeId)?.channel
    if (!current || current !== channel || current.hasCarriedCalls) return false
    current.announceReleased()
    this.#retire(current)
    return true
  }

  handle(kind: FrameKind, handler: FrameHandler): void {
    assert(!this.#handlers[FRAME_KINDS[kind]], `${kind} frames have only one handler`)
    this.#handlers[FRAME_KINDS[kind]] = handler
    for (const { channel, payload } of this.#early.take(FRAME_KINDS[kind])) this.#handle(handler, channel, payload)
  }

  onOpen(listener: (channel: PeerChannel) => void): () => void {
    this.#openListeners.add(listener)
    return () => this.#openListeners.delete(listener)
  }

  onClose(listener: (channel: PeerChannel) => void): () => void {
    this.#closeListeners.add(listener)
    return () => this.#closeListeners.delete(listener)
  }

  // ---- Dialling ----

  /** Callers with the same target share one dial. */
  #dialOnce(key: string, run: (ended: AbortSignal) => Promise<PeerChannel>): SharedTask<PeerChannel> {
    const running = this.#dials.get(key)
    if (running && !running.isOver) return running
    const dial = new SharedTask(run)
    this.#dials.set(key, dial)
    this.#deleteWhenSettled(this.#dials, key, dial)
    return dial
  }

  #move(channel: PeerChannel, target: PeerTarget, mayRelay: boolean): SharedTask<PeerChannel> {
    return this.#dialOnce(`${mayRelay ? 'reroute' : 'move'} ${target.nodeId}`, (ended) =>
      this.#dial(mayRelay ? this.#connect(target, ended) : this.paths.direct(target, PROTOCOLS, ended), channel, ended),
    )
  }

  #connect(target: PeerTarget, signal: AbortSignal): Promise<PeerConnection> {
    return this.paths.best(target, PROTOCOLS, signal, 'channel')
  }

  async #respondsWithout(target: PeerTarget, relay: PeerChannel): Promise<boolean> {
    // Other callers would share a dial that has no addresses, and fail with it.
    if (target.addresses.length > 0) await this.open(target).catch(() => {})

    const channel = this.get(target.nodeId ?? '')
    if (!channel || channel.relay === relay.peer.nodeId) return false
    return this.ping(channel, this.#limits.dialTimeoutMs)
  }

  /** Moves the channels that run inside a retired channel, before it closes. */
  #reroute(retired: PeerChannel): void {
    for (const [nodeId, { channel, via }] of this.#channels) {
      if (via === retired) this.#move(channel, { nodeId, addresses: [] }, true)
    }
  }

  /** @param moved the channel to replace; if any other channel is open, the dial is unnecessary */
  async #dial(
    connecting: Promise<PeerConnection>,
    moved: PeerChannel | undefined,
    signal: AbortSignal,
  ): Promise<PeerChannel> {
    const connection = await connecting
    const peerId = connection.peer.nodeId
    const open = this.get(peerId)
    const isMove = open !== undefined && open === moved
    const pending = this.#requests.get(peerId)
    if ((open && !isMove) || (pending && !pending.isOver)) {
      connection.socket.destroy()
      return open ?? (pending as SharedTask<PeerChannel>).join(signal)
    }
    const request = new SharedTask((ended) => this.#request(connection, isMove, ended))
    this.#requests.set(peerId, request)
    this.#deleteWhenSettled(this.#requests, peerId, request)
    return request.join(signal)
  }

  async #request(connection: PeerConnection, isMove: boolean, signal: AbortSignal): Promise<PeerChannel> {
    const { peer, address, socket } = connection
    const dial = { instance: this.#instance, count: ++this.#dialCount }
    const late = (): Error => unreachable(address, 'the channel request timed out')
    const limitMs = this.#limits.dialTimeoutMs * (this.#needs.timeoutFactor?.(peer.nodeId) ?? 1)
    const response = await abortAfter(this.#clock, limitMs, { signal, late }, (inTime) =>
      requestChannel(connection, { dial, isMove }, inTime),
    )
    if (!response.isOpen) return this.#onRefusal(peer, address, response)
    const { peerDial } = response
    const refusal = this.#refusalOf(peer.nodeId, peerDial)
    if (refusal !== undefined) {
      socket.destroy()
      throw new TransportError('P2P_TRANSPORT_REFUSED', refusal, { peer: peer.nodeId, address })
    }
    if (isMove && this.#isOtherProcess(peer.nodeId, peerDial)) {
      socket.destroy()
      throw unreachable(address, `the machine at that address also claims to be ${peer.nodeId}`)
    }
    if (signal.aborted || !socket.readable || this.#needs.revocations.isRevoked(connection.serial)) {
      socket.destroy()
      throw signal.aborted ? signal.reason : unreachable(address, 'the connection closed immediately')
    }
    const remoteAddress = formatHostPort(connection.remoteAddress, connection.remotePort)
    const facts = { peer, peerSerial: connection.serial, remoteAddress, dialled: true }
    return this.#register(this.#channelOn(socket, facts, connection.via), peerDial, connection, isMove)
  }

  #onRefusal(peer: NodeIdentity, address: string, refusal: ChannelRefusal): PeerChannel {
    const open = this.get(peer.nodeId)
    // The peer's own request won the race, and its channel is already open.
    if (refusal.status === 409 && open) return open
    if (refusal.status === 409 || refusal.status === 503)
      throw unreachable(address, `${peer.nodeId} is not accepting channels right now (${refusal.detail})`)
    const isClone = refusal.code === 'P2P_TRANSPORT_NODE_COPIED'
    const revoked = refusal.code === 'P2P_PKI_REVOKED' && { revokedBy: address }
    if (refusal.status === 403) this.#needs.onNotAccepted?.(peer, { reason: refusal.detail, isClone, ...revoked })
    const message = `${peer.nodeId} at ${address} refused the channel: ${refusal.detail}`
    const details = { peer: peer.nodeId, address, status: refusal.status }
    throw new TransportError(isClone ? 'P2P_TRANSPORT_NODE_COPIED' : 'P2P_TRANSPORT_REFUSED', message, details)
  }

  // ---- Accepting ----

  /** Never rejects. */
  async #onConnection(connection: ProtocolConnection): Promise<void> {
    const request = await readChannelRequest(connection, this.#clock, this.#limits.dialTimeoutMs)
    if (!request) return
    if (connection.isSurplus) refuse(request, 503, 'too many open connections from your address')
    else this.#onRequest(request)
  }

  #onRequest(request: IncomingRequest): void {
    const { connection, asked } = request
    const peer = connection.identity
    const refusal = peer && asked && this.#refusalOf(peer.nodeId, asked.dial)
    if (!this.#isRunning) refuse(request, 503, 'this node is stopping')
    else if (!peer) refuse(request, 403, ...this.#whyUnverified(request))
    else if (connection.tlsVersion !== 'TLSv1.3') refuse(request, 403, 'channels require TLS 1.3')
    else if (!asked) refuse(request, 400, 'the channel request is not valid')
    else if (refusal !== undefined) refuse(request, 426, refusal)
    else if (peer.nodeId === this.#nodeId) refuse(request, 403, `${peer.nodeId} cannot open a channel to itself`)
    else if (peer.nodeId === connection.via?.peer.nodeId) refuse(request, 400, 'a node cannot relay its own channel')
    else if (this.#isOtherProcess(peer.nodeId, asked.dial)) void this.#acceptUnlessCopied(request, peer)
    else this.#acceptSerially(request, peer, asked)
  }

  #refusalOf(nodeId: NodeId, dial: DialId): string | undefined {
    const refused = this.#refused.get(nodeId)
    return refused && !isOtherRun(dial, refused.dial) ? refused.reason : undefined
  }

  #isOtherProcess(nodeId: NodeId, dial: DialId): boolean {
    const current = this.#channels.get(nodeId)
    return current !== undefined && isOtherRun(dial, current.peerDial)
  }

  /**
   * Distinguishes a restarted node from a clone. A restarted node has lost its old channel. If that channel still responds, the request comes
   * from a second machine with a clone of the disk, and is refused. Never rejects.
   */
  async #acceptUnlessCopied(request: IncomingRequest, { nodeId }: NodeIdentity): Promise<void> {
    const first = this.#channels.get(nodeId)?.channel
    if (!(await first?.answers(this.#limits.cloneProbeMs))) {
      first?.cut('the peer restarted')
      this.#onRequest(request)
      return
    }
    const here = first?.relay ? `the far side of relay ${first.relay}` : parseHostPort(first?.remoteAddress ?? '')?.host
    const { remoteAddress, via } = request.connection
    const refused = via ? `the far side of relay ${via.peer.nodeId}` : remoteAddress
    const detail = `Two machines claim to be ${nodeId}. The machine at ${here} connected first, so the one at ${refused} was refused. If it is a clone, give it a different node_id. To replace the first machine, run: p2p nodes approve ${nodeId}`
    this.#log.warning(detail, { node: nodeId, first: here, refused })
    refuse(request, 403, detail, 'P2P_TRANSPORT_NODE_COPIED')
  }

  /** If two nodes dial each other simultaneously, the request from the smaller node ID takes precedence. */
  #acceptSerially(request: IncomingRequest, peer: NodeIdentity, requested: ChannelRequest): void {
    const own = this.#requests.get(peer.nodeId)
    if (!own || peer.nodeId < this.#nodeId) {
      this.#accept(request, peer, requested)
      return
    }
    // Only the peer's latest request can still be relevant.
    this.#parked.get(peer.nodeId)?.()
    const refuseParked = (): void => refuse(request, 409, 'another channel request came first')
    this.#parked.set(peer.nodeId, refuseParked)
    const settle = (): void => {
      if (this.#parked.get(peer.nodeId) !== refuseParked) return
      this.#parked.delete(peer.nodeId)
      // Validate the request again, because the state may have changed while it was on hold.
      this.#onRequest(request)
    }
    own.settled.then(settle, settle)
  }

  #accept(request: IncomingRequest, peer: NodeIdentity, { dial, isMove }: ChannelRequest): void {
    const { connection } = request
    const current = this.#channels.get(peer.nodeId)
    // Refuse a delayed request that predates the current channel. A newer request means that the peer has lost that channel, even if it still
    // looks open here.
    if (current && !isLaterDial(dial, current.peerDial)) {
      refuse(request, 409, 'another channel request came first')
      return
    }
    const socket = request.accept({ instance: this.#instance, count: this.#dialCount })
    if (!socket) return
    const remoteAddress = formatHostPort(connection.remoteAddress, connection.remotePort)
    const facts = { peer, peerSerial: connection.serial as string, remoteAddress, dialled: false }
    const channel = this.#channelOn(socket, facts, connection.via)
    const { issuer, notAfterMs = 0, via } = connection
    const verified = { issuer, notAfterMs, verifiedUnder: this.#issuers.trustPem, via }
    this.#register(channel, dial, verified, isMove)
    // Resolve any pending dial to this peer with the channel that the peer has just opened.
    this.#dials.get(peer.nodeId)?.fulfil(channel)
    this.#requests.get(peer.nodeId)?.fulfil(channel)
  }

  #whyUnverified({ connection: { serial } }: IncomingRequest): [detail: string, code?: ErrorCode] {
    if (!serial) return ['channels require a node certificate']
    if (this.#needs.revocations.isRevoked(serial)) return [`certificate ${serial} has been revoked`, 'P2P_PKI_REVOKED']
    return [`certificate ${serial} has expired or is not a node certificate of cluster ${this.#cluster()}`]
  }

  // ---- Open channels ----

  #channelOn(
    socket: TLSSocket,
    facts: Pick<PeerChannel, 'peer' | 'peerSerial' | 'remoteAddress' | 'dialled'>,
    via: PeerChannel | undefined,
  ): Channel {
    const share = this.#channelsOf(facts.peer.nodeId)[0]?.share ?? new TurnShare(TURN_BYTES)
    const shared = { clock: this.#clock, limits: this.#limits, share, onFrame: this.#onFrame }
    const relayed = via && { relay: via.peer.nodeId, remoteAddress: via.remoteAddress }
    const channel = new Channel({
      socket,
      ...facts,
      ...relayed,
      ...shared,
      hasStreams: (own) => this.#relay.hasStreams(own),
    })
    if (!via) this.#relay.attach(channel)
    return channel
  }

  #register(
    channel: Channel,
    peerDial: DialId,
    { issuer, notAfterMs, verifiedUnder, via }: VerifiedPeer & { via?: PeerChannel | undefined },
    isMove: boolean,
  ): PeerChannel {
    const peerId = channel.peer.nodeId
    const replaced = this.#channels.get(peerId)?.channel
    this.#channels.set(peerId, { channel, peerDial, verified: { issuer, notAfterMs, verifiedUnder }, via })
    if (isMove) replaced?.retire(this.#limits.moveGraceMs)
    else replaced?.abandon('the peer opened a newer channel')
    this.#cutSurplus(peerId)
    this.#unfinished.add(channel)
    void channel.finished.then(() => this.#unfinished.delete(channel))
    channel.closed.addEventListener('abort', () => this.#onClosed(channel), { once: true })
    this.#log.debug('Channel opened', { peer: peerId, address: channel.remoteAddress, dialled: channel.dialled })
    this.#notify(this.#openListeners, channel)
    if (isMove && replaced) this.#reroute(replaced)
    return channel
  }

  /** Oldest first. */
  #channelsOf(nodeId: NodeId): Channel[] {
    return [...this.#unfinished].filter(({ peer }) => peer.nodeId === nodeId)
  }

  /**
   * Closes a peer's oldest channels to stay within the limit, starting with those that carry no streams. A well-behaved peer rarely replaces
   * its channel often enough to reach that limit.
   */
  #cutSurplus(nodeId: NodeId): void {
    const rank = (channel: Channel): number => Number(this.#relay.hasStreams(channel))
    const channels = this.#channelsOf(nodeId).sort((a, b) => rank(a) - rank(b))
    const surplus = Math.max(0, channels.length + 1 - this.#limits.channelsPerPeerMax)
    for (const channel of channels.slice(0, surplus)) channel.cut('the peer has too many channels')
  }

  #onClosed(channel: Channel): void {
    const peerId = channel.peer.nodeId
    if (this.#channels.get(peerId)?.channel === channel) this.#channels.delete(peerId)
    this.#log.debug('Channel closed', { peer: peerId, why: messageOf(channel.closed.reason) })
    // Listeners were already notified when the channel was retired.
    if (channel.isOutOfUse) return
    this.#notify(this.#closeListeners, channel)
    if (channel.disconnected.aborted) return
    // The streams remain, but calls on the channels inside them must fail now.
    for (const relayed of [...this.#channels.values()].filter(({ via }) => via === channel))
      relayed.channel.cut(`the channel to ${peerId} was lost`)
  }

  /** Retires a channel. Calls in flight still get responses, as do calls that the peer sends before it learns that the channel is retired. */
  #retire(channel: Channel): void {
    const peerId = channel.peer.nodeId
    if (this.#channels.get(peerId)?.channel !== channel) return
    this.#channels.delete(peerId)
    channel.retire(this.#limits.moveGraceMs)
    this.#notify(this.#closeListeners, channel)
  }

  readonly #onFrame = (channel: Channel, kind: number, payload: Uint8Array): void => {
    if (kind === RELEASED_KIND) {
      this.#retire(channel)
      return
    }
    const handler = this.#handlers[kind]
    if (handler) this.#handle(handler, channel, payload)
    else if (!this.#early.keep(channel, kind, payload))
      this.#log.debug('Dropped frame with no handler', { kind, peer: channel.peer.nodeId })
  }

  #handle(handler: FrameHandler, channel: Channel, payload: Uint8Array): void {
    try {
      handler(channel, payload)
    } catch (error) {
      this.#log.error('Frame handler failed', { peer: channel.peer.nodeId, error })
    }
  }

  #notify(listeners: Set<(channel: PeerChannel) => void>, channel: PeerChannel): void {
    for (const listener of listeners) {
      try {
        listener(channel)
      } catch (error) {
        this.#log.error('Channel listener failed', { peer: channel.peer.nodeId, error })
      }
    }
  }

  #cutRevoked(): void {
    for (const channel of this.#unfinished) {
      if (this.#needs.revocations.isRevoked(channel.peerSerial)) channel.cut('its certificate has been revoked')
    }
  }

  /**
   * Returns the channels whose peer is no longer trusted. That is the case if the peer's certificate expired with no known renewal, or if its
   * CA was revoked or no longer chains to a trusted root.
   */
  untrusted(): PeerChannel[] {
    const wallMs = this.#clock.wallMs()
    return [...this.#channels.values()].flatMap(({ channel, verified: { issuer, notAfterMs, verifiedUnder } }) => {
      const isRevoked = issuer !== undefined && this.#needs.revocations.isRevoked(serialOf(issuer))
      const hasEnded = wallMs > notAfterMs && wallMs > (this.#needs.certifiedUntil?.(channel.peer.nodeId) ?? 0)
      return isRevoked || hasEnded || !this.#issuers.isTrusted(issuer, verifiedUnder) ? [channel] : []
    })
  }

  #stopped(): TransportError {
    return new TransportError(
      'P2P_TRANSPORT_CHANNEL_CLOSED',
      `Cannot open a channel: node ${this.#nodeId} is stopping.`,
    )
  }

  #deleteWhenSettled<Key>(table: Map<Key, SharedTask<PeerChannel>>, key: Key, task: SharedTask<PeerChannel>): void {
    const forget = (): void => {
      if (table.get(key) === task) table.delete(key)
    }
    task.settled.then(forget, forget)
  }
}

function refuse(request: IncomingRequest, status: number, detail: string, code?: ErrorCode): void {
  request.refuse({ status, detail, code })
}
