import type { Component } from '../../base/component.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { mayLead } from '../../base/cluster/leader.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import { TOKEN_TTL_S_MAX } from './access-token.ts'
import { parseKeySet } from './key-set.ts'
import { RevokedTokens } from './revoked-tokens.ts'

const RETRY_MS = 5_000

export interface FollowedRevocationsNeeds {
  store: ControlStore
  clock: Clock
  log: Logger
  membership: Membership
  /** Fetches the IDs of all revoked tokens from a coordinator, most recently revoked first. */
  fetchAll: (coordinator: NodeId, signal: AbortSignal) => Promise<readonly string[]>
}

/**
 * Keeps track of the access tokens that other coordinators have revoked. Each revocation is stored on disk until the token expires. A
 * coordinator's gossip record holds only its latest revocations, so the full list is fetched whenever a revocation may have been missed.
 */
export class FollowedRevocations implements Component {
  readonly name = 'revoked access tokens'
  readonly #needs: FollowedRevocationsNeeds
  readonly #log: Logger
  readonly #stored: RevokedTokens
  /** Revoked IDs that have not been written to disk yet. */
  readonly #unsaved = new Set<string>()
  readonly #saving = new SerialQueue()
  /** Coordinators whose complete revocation list is known. */
  readonly #complete = new Set<NodeId>()
  readonly #fetching = new Map<NodeId, Promise<void>>()
  readonly #stopped = new AbortController()
  readonly #listeners = new Listeners()
  #unsubscribe: (() => void) | undefined
  #retry: Timer | undefined

  constructor(needs: FollowedRevocationsNeeds) {
    this.#needs = needs
    this.#log = needs.log.child('Auth')
    this.#stored = new RevokedTokens(needs.store, 'auth/revoked-elsewhere/')
  }

  async start(_signal?: AbortSignal): Promise<void> {
    const { membership } = this.#needs
    await this.#stored.load()
    this.#unsubscribe = membership.onChange(({ member }) => this.#onMemberChange(member))
    for (const member of membership.members()) this.#onMemberChange(member)
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#stopped.abort(new Error('The node is stopping.'))
    await Promise.all(this.#fetching.values())
    await this.#saving.settled
    this.#retry?.cancel()
  }

  /** @param id a token ID or session ID */
  isRevoked(id: string): boolean {
    return this.#unsaved.has(id) || this.#stored.has(id)
  }

  /** Returns the revoked IDs that may still be in use. */
  ids(): string[] {
    return [...this.#unsaved, ...this.#stored.current(this.#needs.clock.wallMs())]
  }

  /** Calls the listener when {@link ids} grows. @returns a function that unsubscribes */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  #onMemberChange({ record }: Member): void {
    const { nodeId, role, term, tokenKeys } = record
    if (role !== 'coordinator' || tokenKeys === undefined) return
    // An elected leader follows its own record too, because it must still reject these tokens after it has stepped down.
    if (term === undefined && nodeId === this.#needs.membership.self().record.nodeId) return
    const { revoked, hasMoreRevoked } = parseKeySet(tokenKeys)
    // If the oldest ID in the gossip record is already known, then the record overlaps the list that this node has, and no revocations were
    // missed.
    const isConnected = this.#complete.has(nodeId) && this.isRevoked(revoked.at(-1) ?? '')
    if (!hasMoreRevoked || isConnected) this.#complete.add(nodeId)
    else this.#complete.delete(nodeId)
    this.#addRevoked(revoked)
    if (!this.#complete.has(nodeId) && !this.#fetching.has(nodeId)) {
      this.#fetching.set(
        nodeId,
        this.#fetch(nodeId).finally(() => this.#fetching.delete(nodeId)),
      )
    }
  }

  /**
   * Fetches a coordinator's full revocation list, retrying until it responds or stops leading. If the coordinator comes back later, the
   * membership change starts a new fetch. Never rejects.
   */
  async #fetch(nodeId: NodeId): Promise<void> {
    const { signal } = this.#stopped
    for (let isLogged = false; !this.#complete.has(nodeId) && this.#canRespond(nodeId); ) {
      // Mark the list as complete before sending the request. If the gossip record changes during the request, the list can then be marked as
      // incomplete again.
      this.#complete.add(nodeId)
      try {
        this.#addRevoked(await this.#needs.fetchAll(nodeId, signal))
      } catch (error) {
        this.#complete.delete(nodeId)
        if (signal.aborted) return
        const reason = messageOf(error)
        if (!isLogged) this.#log.warning('Failed to fetch revoked access tokens', { coordinator: nodeId, reason })
        isLogged = true
        await delay(this.#needs.clock, RETRY_MS, signal).catch(() => {})
      }
    }
  }

  #canRespond(nodeId: NodeId): boolean {
    return isOnline(this.#needs.membership.get(nodeId)) && mayLead(this.#needs.membership, nodeId)
  }

  /** Rejects the tokens immediately and stores their IDs in the background. */
  #addRevoked(ids: readonly string[]): void {
    const newIds = ids.filter((id) => !this.isRevoked(id))
    if (newIds.length === 0) return
    // Add the IDs oldest first, to match the order in which they are stored.
    for (const id of newIds.reverse()) this.#unsaved.add(id)
    void this.#saving.run(() => this.#save())
    this.#listeners.emit()
  }

  /** Stores the unsaved IDs. If the write fails, it is retried until it succeeds. Never rejects. */
  async #save(): Promise<void> {
    this.#retry?.cancel()
    const ids = [...this.#unsaved]
    const wallMs = this.#needs.clock.wallMs()
    // The real expiry is unknown, but no existing token outlives the maximum lifetime.
    const endsMs = wallMs + TOKEN_TTL_S_MAX * 1_000
    try {
      await this.#stored.add(
        ids.map((id) => ({ id, endsMs })),
        wallMs,
      )
      for (const id of ids) this.#unsaved.delete(id)
      this.#retry = undefined
    } catch (error) {
      if (!this.#retry) this.#log.error('Failed to store revoked access tokens', { reason: messageOf(error) })
      this.#retry = this.#needs.clock.after(RETRY_MS, () => void this.#saving.run(() => this.#save()))
    }
  }
}
