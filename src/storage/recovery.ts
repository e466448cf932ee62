import type { Component } from '../base/component.ts'
import { type ControlStore, getJson, jsonValue, parseJsonValue, put } from '../base/store/control-store.ts'
import { Listeners } from '../base/async/listeners.ts'
import type { Logger } from '../base/logging/log.ts'
import { type Recovery, RECOVERY_WORDS, type RecoverySource } from '../base/cluster/recovery.ts'
import type { Clock } from '../base/time.ts'
import type { VaultState } from './vault/state.ts'

const KEY = 'storage/recovery'

interface StoredRecovery {
  number: number
  sinceMs: number
  isPending: boolean
  /** Both are absent for a backup. */
  source?: RecoverySource
  backupNumber?: number
}

/** Marks a state as restored from a backup. The mark is written in a separate commit, so that acknowledged changes keep their revisions. */
export function markRestored(state: VaultState, nowMs: number): void {
  const before = state.get(KEY)
  const { number = 0 } = before ? (parseJsonValue(before.value) as StoredRecovery) : {}
  const value = jsonValue({ number: number + 1, sinceMs: nowMs, isPending: true } satisfies StoredRecovery)
  state.apply({ revision: state.revision + 1, changes: [{ type: 'put', key: KEY, value }] })
}

/** Creates the component that reads and updates the "restored from a backup" mark. */
export function createRecovery(needs: { store: ControlStore; clock: Clock; log: Logger }): Recovery & Component {
  return new StoredRecoveryMark(needs)
}

class StoredRecoveryMark implements Recovery, Component {
  readonly name = 'recovery'
  readonly #needs: { store: ControlStore; clock: Clock; log: Logger }
  readonly #listeners = new Listeners()
  #state: StoredRecovery = { number: 0, sinceMs: 0, isPending: false }

  constructor(needs: { store: ControlStore; clock: Clock; log: Logger }) {
    this.#needs = needs
  }

  get pendingSinceMs(): number | undefined {
    return this.#state.isPending ? this.#state.sinceMs : undefined
  }

  get restoredAtMs(): number | undefined {
    return this.#state.number > 0 ? this.#state.sinceMs : undefined
  }

  get number(): number {
    return this.#state.number
  }

  get source(): RecoverySource {
    return this.#state.source ?? 'backup'
  }

  get backupNumber(): number {
    return this.#state.backupNumber ?? this.number
  }

  async start(): Promise<void> {
    this.#state = (await getJson<StoredRecovery>(this.#needs.store, KEY)) ?? this.#state
    if (this.#state.isPending) this.#warnUnconfirmed()
  }

  async stop(): Promise<void> {}

  async begin(source: RecoverySource = 'backup'): Promise<void> {
    if (this.#state.isPending) return
    const origin = source !== 'backup' && { source, backupNumber: this.backupNumber }
    await this.#set({ number: this.number + 1, sinceMs: this.#needs.clock.wallMs(), isPending: true, ...origin })
    this.#warnUnconfirmed()
  }

  async end(): Promise<void> {
    await this.#set({ ...this.#state, isPending: false })
    this.#needs.log.info('Restored state confirmed')
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  async #set(state: StoredRecovery): Promise<void> {
    await put(this.#needs.store, KEY, jsonValue(state))
    this.#state = state
    this.#listeners.emit()
  }

  #warnUnconfirmed(): void {
    this.#needs.log.warning(
      `Coordinator state was ${RECOVERY_WORDS[this.source].event}. Until you confirm the restored state, services keep running unchanged and only the operator has access. Confirm it with: p2p recovery`,
    )
  }
}
