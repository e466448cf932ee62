import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { type TransactionStep, transactSteps } from '../../base/store/transact-steps.ts'

/** `expires_at_ms` is the wall time by which every token with this ID has expired. */
interface StoredRevocation {
  expires_at_ms: number
}

/**
 * Number of recent revocations (about 1 MB) that are retained even after they expire. This prevents a temporarily wrong clock from making a
 * revoked token valid again. Older revocations are deleted a day after they expire.
 */
export const REVOCATIONS_RETAINED = 10_000
const GRACE_MS = 24 * 3600_000

/** Holds the IDs of revoked tokens and sessions. Each revocation is written to disk before listeners are notified. */
export class RevokedTokens {
  readonly #store: ControlStore
  readonly #prefix: string
  /** Maps each revoked ID to its expiry time. The oldest revocation comes first. */
  readonly #expiresAtMs = new Map<string, number>()
  readonly #listeners = new Listeners()

  constructor(store: ControlStore, prefix: string) {
    this.#store = store
    this.#prefix = prefix
  }

  async load(): Promise<void> {
    const entries = await this.#store.range(this.#prefix)
    for (const { key, value } of entries.sort((a, b) => a.revision - b.revision)) {
      const { expires_at_ms } = parseJsonValue(value) as StoredRevocation
      this.#expiresAtMs.set(key.slice(this.#prefix.length), expires_at_ms)
    }
  }

  has(id: string): boolean {
    return this.#expiresAtMs.has(id)
  }

  /**
   * Revokes the IDs and then applies the steps in `extraSteps`, in the same commit if possible. The change is durable once this resolves.
   * @param wallMs the current time
   */
  async add(
    ids: readonly { id: string; endsMs: number }[],
    wallMs: number,
    extraSteps: readonly TransactionStep[] = [],
  ): Promise<void> {
    const dead = this.#evictable(wallMs)
    try {
      await transactSteps(this.#store, [
        ...ids.map(({ id, endsMs }) => {
          const entry: StoredRevocation = { expires_at_ms: endsMs }
          return {
            operations: [{ type: 'put', key: this.#prefix + id, value: jsonValue(entry) } as const],
            onDurable: () => this.#expiresAtMs.set(id, endsMs),
          }
        }),
        ...extraSteps,
        ...dead.map((id) => ({
          operations: [{ type: 'delete', key: this.#prefix + id } as const],
          onDurable: () => this.#expiresAtMs.delete(id),
        })),
      ])
    } finally {
      if (ids.length > 0) this.#listeners.emit()
    }
  }

  /**
   * Returns the IDs that may still be in use, most recently revoked first. IDs that expired within the last day are included, because a node
   * whose clock is behind might still accept them.
   */
  current(wallMs: number): string[] {
    const alive = [...this.#expiresAtMs].filter(([, endsMs]) => endsMs > wallMs - GRACE_MS)
    return alive.map(([id]) => id).reverse()
  }

  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  #evictable(wallMs: number): string[] {
    const surplus = this.#expiresAtMs.size - REVOCATIONS_RETAINED
    if (surplus <= 0) return []
    const oldest = [...this.#expiresAtMs].slice(0, surplus)
    return oldest.filter(([, endsMs]) => endsMs <= wallMs - GRACE_MS).map(([id]) => id)
  }
}
