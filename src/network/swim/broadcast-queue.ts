import type { NodeId } from '../../base/cluster/identity.ts'
import type { Rumour } from './message.ts'

interface Broadcast {
  rumour: Rumour
  bytes: number
  transmits: number
  isUrgent: boolean
  /** Increases with each rumour. Among rumours with equal transmit counts, the newest is sent first. */
  id: number
}

/** Returns `mult * ceil(log10(members + 1))`. After this many transmissions, a rumour has reached every member with high probability. */
export function retransmitLimit(mult: number, members: number): number {
  return mult * Math.ceil(Math.log10(members + 1))
}

/**
 * A queue of rumours waiting to be piggybacked on other frames (memberlist queue.go). Rumours that have been sent least often go first. The
 * queue holds one rumour per member, and a newer rumour replaces the queued one. When the queue is full, the rumour that has been sent most
 * often is dropped.
 */
export class BroadcastQueue {
  readonly #rumoursMax: number
  readonly #broadcasts = new Map<NodeId, Broadcast>()
  #sorted: Broadcast[] | undefined
  #nextId = 0
  #dropped = 0

  constructor(rumoursMax: number) {
    this.#rumoursMax = rumoursMax
  }

  get size(): number {
    return this.#broadcasts.size
  }

  /** Number of rumours dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped
  }

  get hasUrgent(): boolean {
    return this.#broadcasts.values().some(({ isUrgent }) => isUrgent)
  }

  /**
   * @param bytes the rumour's encoded size
   * @param isRoutine whether the rumour may be delayed. It may not if it replaces an urgent one, whose news it carries too.
   */
  enqueue(rumour: Rumour, bytes: number, isRoutine = false): void {
    const isUrgent = !isRoutine || this.#broadcasts.get(rumour.nodeId)?.isUrgent === true
    this.#broadcasts.set(rumour.nodeId, { rumour, bytes, isUrgent, transmits: 0, id: this.#nextId++ })
    this.#sorted = undefined
    if (this.#broadcasts.size <= this.#rumoursMax) return
    const last = this.#order().pop()
    if (last) this.#broadcasts.delete(last.rumour.nodeId)
    this.#dropped++
  }

  /** Takes the rumours for one frame. Each is removed once it was sent `transmitsMax` times. */
  take(bytesMax: number, transmitsMax: number): Rumour[] {
    if (this.#broadcasts.size === 0) return []
    const taken: Broadcast[] = []
    let bytes = 0
    for (const broadcast of this.#order()) {
      if (bytes + broadcast.bytes > bytesMax) continue
      bytes += broadcast.bytes
      taken.push(broadcast)
    }
    for (const broadcast of taken) {
      broadcast.transmits++
      if (broadcast.transmits >= transmitsMax) this.#broadcasts.delete(broadcast.rumour.nodeId)
    }
    if (taken.length > 0) this.#sorted = undefined
    return taken.map((broadcast) => broadcast.rumour)
  }

  #order(): Broadcast[] {
    this.#sorted ??= [...this.#broadcasts.values()].sort((a, b) => a.transmits - b.transmits || b.id - a.id)
    return this.#sorted
  }
}
