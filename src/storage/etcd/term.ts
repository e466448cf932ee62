import type { ControlStore } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Timer } from '../../base/time.ts'
import { noLeader } from './errors.ts'
import { EtcdStore, type Fence } from './etcd-store.ts'
import { keysOf } from './key-names.ts'
import type { Keyspace } from './keyspace.ts'
import { grantLease, renewLease, revokeLease } from './leases.ts'
import type { EtcdNeeds } from './needs.ts'
import { createdAt, putRequest } from './wire.ts'

/** An election inside etcd delays renewals by up to 2.4 s, so a shorter lease would be lost whenever etcd's own leader fails. */
export const LEASE_S = 5
const RENEW_MS = 1_000
/** A leader stops this long after it sent the last renewal that succeeded: one second before etcd can let the lease expire. */
const HOLD_MS = LEASE_S * 1000 - 1_000
/** Limit for each request that releases the lease. If it fails, the lease expires by itself. */
const REVOKE_MS = 1_500

export interface ElectionWin {
  number: number
  leaseId: string
  /** Revision at which the leader key was created. */
  createRevision: number
  /** Monotonic time at which the lease was requested. */
  sinceMs: number
}

/** The period during which this node is the leader. It renews its lease until it ends. */
export class EtcdTerm implements Fence {
  /** Higher than the number of every earlier term. */
  readonly number: number
  readonly key: string
  readonly createRevision: number
  /** The cluster's state. After the term, every call throws P2P_CLUSTER_NO_LEADER. */
  readonly store: ControlStore
  /** Whether the term ended through {@link resign}. */
  hasResigned = false
  readonly #needs: Pick<EtcdNeeds, 'clock' | 'random' | 'log'>
  readonly #keyspace: Keyspace
  readonly #leaseId: string
  readonly #ended = new AbortController()
  #untilMs: number
  #renewals: Timer | undefined
  #expiry: Timer | undefined
  #lastFailure: string | undefined
  #released: Promise<void> = Promise.resolve()

  constructor(needs: Pick<EtcdNeeds, 'clock' | 'random' | 'log'>, keyspace: Keyspace, electionResult: ElectionWin) {
    this.#needs = needs
    this.#keyspace = keyspace
    this.number = electionResult.number
    this.key = keysOf(keyspace).leader
    this.createRevision = electionResult.createRevision
    this.#leaseId = electionResult.leaseId
    this.#untilMs = electionResult.sinceMs + HOLD_MS
    this.store = new EtcdStore(needs, keyspace, this)
  }

  /** Aborted when the term ends. The reason is a P2P_CLUSTER_NO_LEADER error. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  begin(): void {
    this.#renewals = this.#needs.clock.every(RENEW_MS, () => void this.#renew())
    this.#watchExpiry()
  }

  /** Whether the term still lasts. Unlike `signal`, this is correct immediately after the process was frozen. */
  isCurrent(): boolean {
    if (this.#needs.clock.nowMs() >= this.#untilMs) {
      const cause = this.#lastFailure ?? 'etcd or this node was stalled'
      this.end(`its lease in etcd was not renewed for ${HOLD_MS / 1000} s (${cause})`)
    }
    return !this.signal.aborted
  }

  end(reason: string, successor?: NodeId): void {
    if (this.signal.aborted) return
    this.#renewals?.cancel()
    this.#expiry?.cancel()
    this.#needs.log[this.hasResigned ? 'info' : 'warning']('Leadership ended', { term: this.number, reason })
    this.#released = this.#release(successor)
    this.#ended.abort(noLeader(reason))
  }

  /**
   * Ends the term and frees the lease. Never rejects.
   * @param reason a lower-case clause
   * @param successor the only node that may be elected during the next 5 s
   */
  resign(reason: string, successor?: NodeId): Promise<void> {
    this.hasResigned ||= !this.signal.aborted
    this.end(reason, successor)
    return this.#released
  }

  #watchExpiry(): void {
    const { clock } = this.#needs
    if (this.isCurrent()) this.#expiry = clock.after(this.#untilMs - clock.nowMs(), () => this.#watchExpiry())
  }

  /** Renewals overlap, so one that is stuck does not delay the next. */
  async #renew(): Promise<void> {
    if (!this.isCurrent()) return
    const sentMs = this.#needs.clock.nowMs()
    try {
      const options = { timeoutMs: HOLD_MS - RENEW_MS, signal: this.signal }
      if (!(await renewLease(this.#keyspace.client, this.#leaseId, options))) this.end('its lease in etcd has expired')
      this.#untilMs = Math.max(this.#untilMs, sentMs + HOLD_MS)
      this.#lastFailure = undefined
    } catch (error) {
      this.#lastFailure = messageOf(error)
    }
  }

  async #release(successor: NodeId | undefined): Promise<void> {
    const { client } = this.#keyspace
    const options = { timeoutMs: REVOKE_MS }
    try {
      if (successor !== undefined) {
        const lease = await grantLease(client, LEASE_S, options)
        const success = [putRequest(keysOf(this.#keyspace).successor, successor, lease)]
        await client.call('kv/txn', { compare: [createdAt(this.key, this.createRevision)], success }, options)
      }
      await revokeLease(client, this.#leaseId, options)
    } catch (error) {
      this.#needs.log.debug('Failed to revoke the leader lease; it will expire', { reason: messageOf(error) })
    }
  }
}
