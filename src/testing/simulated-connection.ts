import { TransportError } from '../base/errors.ts'
import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { FrameKind } from '../base/cluster/peer.ts'
import { isOtherRun } from '../transport/index.ts'
import { SimulatedLanes } from './simulated-lanes.ts'
import {
  type NetworkNode,
  RELEASED_OPEN_MS,
  type ReleasableChannel,
  RETRANSMIT_MS,
  runOf,
  type SegmentKind,
  SILENCE_MS_MAX,
  type SimulatedLink,
  UNANSWERED_MS_MAX,
} from './simulated-link.ts'

interface Segment {
  kind: SegmentKind
  payload: Uint8Array
  sentMs: number
  hasArrived: boolean
}

const NO_PAYLOAD = new Uint8Array(0)

/** A TCP connection between two processes, with a channel at each end. */
export class SimulatedConnection {
  readonly nodes: readonly [NetworkNode, NetworkNode]
  readonly #link: SimulatedLink
  readonly #ends: readonly [SimulatedChannel, SimulatedChannel]
  readonly #onOver: (connection: SimulatedConnection) => void

  /** @param onOver called once both ends are closed */
  constructor(
    link: SimulatedLink,
    dialler: NetworkNode,
    acceptor: NetworkNode,
    onOver: (connection: SimulatedConnection) => void,
  ) {
    this.#onOver = onOver
    this.#link = link
    this.nodes = [dialler, acceptor]
    this.#ends = [
      new SimulatedChannel(link, this, dialler, acceptor, true),
      new SimulatedChannel(link, this, acceptor, dialler, false),
    ]
  }

  /** Whether packets currently arrive in both directions. */
  get isLinked(): boolean {
    const [a, b] = this.nodes
    return this.#link.carries(a.name, b.name) && this.#link.carries(b.name, a.name)
  }

  hasEnd(machine: string): boolean {
    return this.nodes.some(({ name }) => name === machine)
  }

  endOf(machine: string): SimulatedChannel {
    return this.#ends[this.nodes[0].name === machine ? 0 : 1]
  }

  otherEnd(end: SimulatedChannel): SimulatedChannel {
    return this.#ends[end === this.#ends[0] ? 1 : 0]
  }

  /** Closes one end of the connection after its process has exited. No callbacks run in that process. */
  forget(machine: string): void {
    this.endOf(machine).abandon()
    this.release()
  }

  /** Closes the connection on one machine. The other machine is notified if the link between them works. */
  resetFrom(machine: string): void {
    const end = this.endOf(machine)
    const other = this.otherEnd(end)
    const { clock } = this.#link
    const carries = this.#link.carries(machine, end.peerNode.name)
    clock.after(this.#link.delayMs() + (carries ? 0 : SILENCE_MS_MAX), () => other.end('the peer closed it'))
  }

  /** Closes both ends now. */
  cut(reason: string): void {
    for (const end of this.#ends) end.end(reason)
  }

  release(): void {
    if (this.#ends.every((end) => end.closed.aborted)) this.#onOver(this)
  }
}

/** One end of a simulated connection. */
class SimulatedChannel implements ReleasableChannel {
  readonly peer: NodeIdentity
  readonly peerNode: NetworkNode
  readonly peerDial: { instance: string }
  readonly peerSerial = '01'
  readonly remoteAddress: string
  readonly dialled: boolean
  readonly relay: NodeId | undefined
  readonly lanes: SimulatedLanes
  readonly #link: SimulatedLink
  readonly #connection: SimulatedConnection
  readonly #owner: NetworkNode
  readonly #generation: number
  readonly #closed = new AbortController()
  /** Messages sent but not yet delivered to the peer's process, in order. */
  readonly #segments: Segment[] = []
  #hasCarriedCalls = false
  #isOutOfUse = false
  #receivedMs: number

  constructor(
    link: SimulatedLink,
    connection: SimulatedConnection,
    owner: NetworkNode,
    peer: NetworkNode,
    dialled: boolean,
  ) {
    this.#link = link
    this.#connection = connection
    this.#owner = owner
    this.#generation = owner.host.life
    this.peer = peer.identity
    this.peerNode = peer
    this.peerDial = runOf(peer)
    this.remoteAddress = (link.relay ?? peer).addresses[0] ?? ''
    this.dialled = dialled
    this.relay = link.relay?.identity.nodeId
    this.#receivedMs = link.clock.nowMs()
    this.lanes = new SimulatedLanes({
      clock: link.clock,
      closed: this.closed,
      reserveMs: (bytes) => link.reserveMs(owner.name, peer.name, bytes),
      onPiece: () => this.#pieceSent(),
      isPeerSending: (kind, lane) => connection.otherEnd(this).lanes.isSending(kind, lane),
    })
  }

  get silentMs(): number {
    return this.#link.clock.nowMs() - this.#receivedMs
  }

  carry(): void {
    this.#hasCarriedCalls = true
    this.#connection.otherEnd(this).#hasCarriedCalls = true
  }

  /** Part of a frame is a sign of life for the peer, and so is the peer's acknowledgement of it for this end. */
  #pieceSent(): void {
    const nowMs = this.#link.clock.nowMs()
    if (this.#link.carries(this.#owner.name, this.peerNode.name)) this.#connection.otherEnd(this).#receivedMs = nowMs
    if (this.answers()) this.#receivedMs = nowMs
  }

  get closed(): AbortSignal {
    return this.#closed.signal
  }

  answers(): boolean {
    const here = this.#owner
    const there = this.peerNode
    const isSameRun = !isOtherRun(runOf(there), this.peerDial) && there.host.state === 'running'
    return isSameRun && this.#link.carries(here.name, there.name) && this.#link.carries(there.name, here.name)
  }

  get hasCarriedCalls(): boolean {
    return this.#hasCarriedCalls
  }

  send(kind: FrameKind, payload: Uint8Array, rest: Uint8Array = NO_PAYLOAD, lane?: number): void {
    if (this.closed.aborted) throw this.closed.reason
    this.#hasCarriedCalls ||= kind !== 'gossip'
    this.#enqueue(kind, Buffer.concat([payload, rest]), lane)
  }

  get isOutOfUse(): boolean {
    return this.#isOutOfUse
  }

  retire(): void {
    this.#isOutOfUse = true
    const { host } = this.#owner
    this.#link.clock.after(RELEASED_OPEN_MS, () => host.run(this.#generation, () => this.close('it was retired')))
  }

  announceReleased(): void {
    this.#enqueue('release', NO_PAYLOAD)
  }

  #enqueue(kind: SegmentKind, payload: Uint8Array, lane?: number): void {
    this.lanes.send(kind, lane, payload.length, () => {
      const segment: Segment = { kind, payload, sentMs: this.#link.clock.nowMs(), hasArrived: false }
      this.#segments.push(segment)
      this.#transmit(segment, RETRANSMIT_MS)
    })
  }

  close(reason = 'this node closed it'): void {
    if (this.closed.aborted) return
    this.#abort(reason)
    this.#connection.resetFrom(this.#owner.name)
  }

  /** Closes this end and notifies the process. */
  end(reason: string): void {
    if (!this.closed.aborted) this.#owner.host.run(this.#generation, () => this.#abort(reason))
  }

  /** Closes this end of the connection after its process has exited. */
  abandon(): void {
    this.#closed.abort()
  }

  #abort(reason: string): void {
    if (this.closed.aborted) return
    const message = `The channel to ${this.peer.nodeId} is closed: ${reason}.`
    this.#closed.abort(new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', message))
    this.#segments.length = 0
    this.#connection.release()
    this.#owner.peers.onClosed(this)
  }

  /** Retransmits an unacknowledged segment with exponential backoff, as TCP does, until the transport closes the connection. */
  #transmit(segment: Segment, retransmitMs: number): void {
    const { clock } = this.#link
    const from = this.#owner.name
    const to = this.peerNode.name
    const exists = segment.hasArrived || (this.#link.carries(from, to) && !this.#link.isLost())
    if (exists && !segment.hasArrived) {
      clock.after(this.#link.delayMs(), () => {
        segment.hasArrived = true
        this.#deliver()
      })
    }
    if (exists && this.#link.carries(to, from)) return
    clock.after(retransmitMs, () => {
      if (this.closed.aborted) return
      const isOverdue = segment.kind === 'rpc' && clock.nowMs() - segment.sentMs > UNANSWERED_MS_MAX
      if (isOverdue) this.end('the peer stopped responding')
      else this.#transmit(segment, retransmitMs * 2)
    })
  }

  /** Delivers segments in order. A segment waits until all earlier segments have been delivered. */
  #deliver(): void {
    const other = this.#connection.otherEnd(this)
    while (this.#segments[0]?.hasArrived) {
      const { kind, payload } = this.#segments.shift() as Segment
      other.receive(kind, payload)
    }
  }

  receive(kind: SegmentKind, payload: Uint8Array): void {
    this.#owner.host.run(this.#generation, () => {
      if (this.closed.aborted) return
      this.#receivedMs = this.#link.clock.nowMs()
      if (kind === 'release') this.#owner.peers.onReleased(this)
      else {
        this.#hasCarriedCalls ||= kind !== 'gossip'
        this.#owner.peers.onFrame(this, kind, payload)
      }
    })
  }
}
