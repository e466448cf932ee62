import { Listeners } from '../../base/async/listeners.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { RunLease } from '../../runtime/index.ts'
import type { Lease } from '../model.ts'
import { quorumOf } from '../plan/lease.ts'

/**
 * Lease times, counted from a renewal. The holder counts from when it sent the request, and a witness from when it received it. The witness's
 * extra 5 s allow for clocks whose rates differ by up to 10 %, and for the kill itself.
 */
export const LEASE_MS = { renew: 3_000, stop: 20_000, kill: 30_000, promise: 35_000 } as const

/** This node's right to run one singleton. All times are machine uptimes, which include any time spent suspended. */
export class HeldLease implements RunLease {
  readonly #uptimeMs: () => number
  readonly #listeners = new Listeners()
  /** The service's leases in the current plan, oldest first. */
  #planned: readonly Lease[] = []
  /** When each witness's latest granted renewal was requested, by lease ID. */
  readonly #renewals = new Map<string, Map<NodeId, number>>()
  #inForce: Lease | undefined
  /** When {@link inForce} was last renewed; infinite if it needs no renewal. */
  #renewedMs = Number.NEGATIVE_INFINITY

  constructor(uptimeMs: () => number) {
    this.#uptimeMs = uptimeMs
  }

  /** The lease that {@link killAtMs} is based on. */
  get inForce(): Lease | undefined {
    return this.#inForce
  }

  /** The leases to renew: the one in force, and any that will replace it. */
  get renewable(): readonly Lease[] {
    const at = this.#planned.findIndex(({ id }) => id === this.#inForce?.id)
    return this.#planned.slice(Math.max(0, at))
  }

  isHeld(): boolean {
    return this.#planned.length > 0 && this.#uptimeMs() < this.#renewedMs + LEASE_MS.stop
  }

  killAtMs(): number {
    return Math.max(0, this.#renewedMs + LEASE_MS.kill)
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  setPlanned(leases: readonly Lease[]): void {
    // Once every lease has been withdrawn, the coordinator may treat them as expired, so earlier renewals must not count for a later lease.
    if (this.#planned.length === 0 && leases.length > 0) this.#set(undefined, Number.NEGATIVE_INFINITY)
    this.#planned = leases
    const isPlanned = (id: string | undefined): boolean => leases.some((lease) => lease.id === id)
    for (const id of this.#renewals.keys()) if (!isPlanned(id)) this.#renewals.delete(id)
    if (!isPlanned(this.#inForce?.id)) this.#set(this.#inForce, Math.min(this.#renewedMs, this.#uptimeMs()))
    const alone = this.renewable.findLast((lease) => quorumOf(lease) === 0)
    if (alone) this.#set(alone, Number.POSITIVE_INFINITY)
  }

  /** Records that a witness granted a renewal that was requested at `requestedMs`. */
  renewed(lease: Lease, witness: NodeId, requestedMs: number): void {
    if (!this.renewable.some(({ id }) => id === lease.id)) return
    const times = this.#renewals.get(lease.id) ?? new Map<NodeId, number>()
    this.#renewals.set(lease.id, times)
    times.set(witness, Math.max(requestedMs, times.get(witness) ?? requestedMs))
    const quorumMs = [...times.values()].sort((a, b) => b - a)[quorumOf(lease) - 1]
    if (quorumMs !== undefined) this.#set(lease, quorumMs)
  }

  #set(lease: Lease | undefined, renewedMs: number): void {
    this.#inForce = lease
    this.#renewedMs = renewedMs
    this.#listeners.emit()
  }
}
