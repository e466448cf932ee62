import type { Component } from '../../base/component.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { leaderOf } from '../../base/cluster/leader.ts'
import type { Timer } from '../../base/time.ts'
import { LogSender, type LogSenderNeeds } from './log-sender.ts'
import type { LogSpool } from './log-spool.ts'

export interface LogShipperNeeds extends LogSenderNeeds {
  spool: LogSenderNeeds['spool'] & Pick<LogSpool, 'cursors' | 'keepCursors'>
}

export interface LogShipperOptions {
  nodeId: NodeId
}

/**
 * How long gossip may take to list all coordinators. Until then, a node keeps the cursors of coordinators that it has not seen, and keeps its
 * first lines for coordinators that have no cursor yet.
 */
const DISCOVERY_MS = 30_000
/** A cursor that only holds lines back. It is not a valid node ID. */
const HOLD = '*'

/**
 * Sends the log lines in the spool to every coordinator. Each of several coordinators has its own sender and its own cursor in the spool, so a
 * coordinator that is down delays no other and catches up when it returns.
 */
export class LogShipper implements Component {
  readonly name = 'log-shipper'
  readonly #needs: LogShipperNeeds
  readonly #nodeId: NodeId
  /** By coordinator. The key is undefined for the sender to a single coordinator. */
  readonly #senders = new Map<NodeId | undefined, LogSender>()
  readonly #cancelled = new Set<Promise<void>>()
  #unsubscribe: (() => void) | undefined
  #discovery: Timer | undefined
  #isDiscovered = false

  constructor(needs: LogShipperNeeds, { nodeId }: LogShipperOptions) {
    this.#needs = needs
    this.#nodeId = nodeId
  }

  async start(_signal: AbortSignal): Promise<void> {
    this.#unsubscribe = this.#needs.membership.onChange(({ member: { record } }) => {
      if (record.role === 'coordinator' || this.#senders.has(record.nodeId)) this.#update()
    })
    this.#update()
  }

  /** Sends the queued lines within a short grace period. */
  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#discovery?.cancel()
    await Promise.all([...this.#cancelled, ...[...this.#senders.values()].map((sender) => sender.stop())])
  }

  #update(): void {
    const { spool, membership, clock } = this.#needs
    const coordinators = this.#coordinators()
    if (coordinators.length > 0 && leaderOf(membership)) {
      this.#discovery ??= clock.after(DISCOVERY_MS, () => {
        this.#isDiscovered = true
        this.#update()
      })
    }
    // After a return to one coordinator, continue at that coordinator's cursor.
    const remaining = leaderOf(membership)?.record.nodeId ?? ''
    if (coordinators.length === 0 && spool.cursors().includes(remaining)) spool.keepCursors([remaining])
    const isHeld = coordinators.length > 0 && !this.#isDiscovered
    spool.keepCursors(isHeld ? [...coordinators, HOLD] : coordinators)
    const desired = new Set(coordinators.length > 0 ? coordinators : [undefined])
    for (const [coordinator, sender] of this.#senders) {
      if (desired.has(coordinator)) continue
      this.#senders.delete(coordinator)
      const cancelled = sender.cancel().finally(() => this.#cancelled.delete(cancelled))
      this.#cancelled.add(cancelled)
    }
    for (const coordinator of desired) {
      if (!this.#senders.has(coordinator))
        this.#senders.set(coordinator, new LogSender(this.#needs, { nodeId: this.#nodeId, coordinator }))
    }
  }

  /** Returns the coordinators that need a cursor each, including those that are down. Empty if there is a single coordinator. */
  #coordinators(): NodeId[] {
    const { spool, membership } = this.#needs
    const leader = leaderOf(membership)?.record
    if (leader && leader.term === undefined) return []
    const listed = membership.members().flatMap(({ record }) => (record.term === undefined ? [] : record.nodeId))
    const unseen = spool.cursors().filter((name) => name !== HOLD && !this.#isDiscovered && !membership.get(name))
    return [...listed, ...unseen]
  }
}
