import type { Component } from '../base/component.ts'
import { messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import { leadershipOf, mayLead } from '../base/cluster/leader.ts'
import { Listeners } from '../base/async/listeners.ts'
import type { Logger } from '../base/logging/log.ts'
import { isOnline, type Membership, type NodeRecord } from '../base/cluster/member.ts'
import { type Clock, delay } from '../base/time.ts'

/** A worker's view of the certificates that the coordinators have revoked. */
export type MemberRevocations = ReturnType<typeof createMemberRevocations>

/** Provides a coordinator's full revocation list, which may be too long for the coordinator's gossip record. */
export interface RevocationSource {
  clock: Clock
  log: Logger
  /** Fetches the serials after the first `known` entries, at most a few thousand per call. */
  fetch: (coordinator: NodeId, known: number, signal: AbortSignal) => Promise<readonly string[]>
  /** Called once each time a coordinator starts to lead, with all the serials that the coordinator initially reported. */
  compare?: (coordinator: NodeId, named: ReadonlySet<string>, signal: AbortSignal) => Promise<void>
}

const RETRY_MS = 5_000

/**
 * Collects revoked certificates from the coordinators' signed gossip records, which reach every node within a second. A record holds the most
 * important serials and the total count; the full list is fetched separately. A certificate stays revoked here even after it expires and the
 * coordinator stops listing it.
 * @param known serials known before this process started
 */
export function createMemberRevocations(known: readonly string[] = []) {
  const revoked = new Set(known)
  const listeners = new Listeners()

  /** Adds serials that this node knows to be revoked. */
  function learn(serials: readonly string[]): void {
    const before = revoked.size
    for (const serial of serials) revoked.add(serial)
    if (revoked.size !== before) listeners.emit()
  }

  return {
    isRevoked: (serialHex: string) => revoked.has(serialHex),
    /** Returns all known serials, oldest first. */
    serials: () => [...revoked],
    learn,
    onChange: (listener: () => void) => listeners.add(listener),
    /** Returns a component that, while running, watches the coordinators' gossip records for revocations. */
    follow: (membership: Membership, source?: RevocationSource): Component =>
      new RecordFollower(membership, source, learn),
  }
}

/** How much of a coordinator's list is known. */
interface Progress {
  /** A coordinator builds a new list each time it starts to lead, which resets the progress. */
  leadership: string
  known: number
  /** Serials reported so far. Cleared once they have been compared. */
  named: Set<string> | undefined
  fetching?: Promise<void>
}

class RecordFollower implements Component {
  readonly name = 'revocations'
  readonly #membership: Membership
  readonly #source: RevocationSource | undefined
  readonly #learn: (serials: readonly string[]) => void
  readonly #progress = new Map<NodeId, Progress>()
  readonly #stopped = new AbortController()
  #unsubscribe: (() => void) | undefined

  constructor(
    membership: Membership,
    source: RevocationSource | undefined,
    learn: (serials: readonly string[]) => void,
  ) {
    this.#membership = membership
    this.#source = source
    this.#learn = learn
  }

  async start(): Promise<void> {
    this.#unsubscribe = this.#membership.onChange(({ member }) => this.#onRecord(member.record))
    for (const { record } of this.#membership.members()) this.#onRecord(record)
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#stopped.abort(new Error('The node is stopping.'))
    await Promise.all([...this.#progress.values()].flatMap(({ fetching }) => fetching ?? []))
  }

  #onRecord(record: NodeRecord): void {
    const { nodeId, role, revokedSerials = [], revokedCount } = record
    if (role !== 'coordinator') return
    // A revocation is committed before it is published and is never undone, so the record of a former leader is still true.
    this.#learn(revokedSerials)
    // A coordinator that has just started publishes the count a moment later.
    if (!this.#source || revokedCount === undefined) return
    const before = this.#progress.get(nodeId)
    const leadership = leadershipOf(record)
    const progress = before?.leadership === leadership ? before : { leadership, known: 0, named: new Set<string>() }
    this.#progress.set(nodeId, progress)
    if (this.#next(nodeId, progress)) progress.fetching ??= this.#fetch(nodeId, progress, this.#source)
  }

  /**
   * Fetches a coordinator's list until it is complete and has been passed to `compare`, or until the coordinator becomes unavailable. When the
   * coordinator comes back, the resulting membership change resumes the fetch. Never rejects.
   */
  async #fetch(nodeId: NodeId, progress: Progress, source: RevocationSource): Promise<void> {
    const { signal } = this.#stopped
    let isNoted = false
    for (let task = this.#next(nodeId, progress); task && !signal.aborted; task = this.#next(nodeId, progress)) {
      try {
        if (task === 'fetch') {
          const serials = await source.fetch(nodeId, progress.known, signal)
          this.#learn(serials)
          for (const serial of serials) progress.named?.add(serial)
          progress.known += serials.length
          if (serials.length > 0) continue
        } else {
          await source.compare?.(nodeId, progress.named ?? new Set(), signal)
          progress.named = undefined
          continue
        }
      } catch (error) {
        const reason = messageOf(error)
        if (!isNoted && !signal.aborted) {
          source.log.warning('Failed to fetch the full revocation list', { coordinator: nodeId, reason })
        }
        isNoted = true
      }
      await delay(source.clock, RETRY_MS, signal).catch(() => {})
    }
    delete progress.fetching
  }

  #next(nodeId: NodeId, { leadership, known, named }: Progress): 'fetch' | 'compare' | undefined {
    const { status, record } = this.#membership.get(nodeId) ?? {}
    const exists = isOnline({ status })
    if (!exists || !record || leadershipOf(record) !== leadership || !mayLead(this.#membership, nodeId))
      return undefined
    if ((record.revokedCount ?? 0) > known) return 'fetch'
    return named && 'compare'
  }
}
