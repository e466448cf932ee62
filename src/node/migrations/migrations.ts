import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type ControlStore, jsonValue, put } from '../../base/store/control-store.ts'
import type { Clock, Timer } from '../../base/time.ts'

/* Converts stored state once. No code outside this folder knows an earlier form. See docs/adr/0109-migrations.md. */

const RETRY_MS = 1_000
const RETRY_AFTER_FAILURE_MS = 30_000

export interface Migration {
  /** Identifies it in the store. Never change or reuse a number. */
  number: number
  /** What it does, for the log. */
  title: string
  /** Set if it needs facts that only the running cluster has. It is then applied once this returns true, while the leader already works. */
  isReady?(): boolean
  /** Set while the previous release still writes the earlier form. That release may have run since, so the migration is applied at every start. */
  isRepeated?: true
  /** Must be safe to repeat, because the leader can crash before the migration is recorded. */
  apply(signal: AbortSignal): Promise<void>
}

export interface MigrationsNeeds {
  clock: Clock
  log: Logger
  store: ControlStore
  /** Called when a migration that had to wait has been recorded. */
  onChange?(): void
}

/** Applies each migration that the control store has not recorded yet. */
export class Migrations {
  readonly #needs: MigrationsNeeds
  readonly #prefix: string
  readonly #applied = new Set<number>()
  readonly #stopped = new AbortController()
  #waiting: Migration[] = []
  #timer: Timer | undefined
  #running: Promise<void> | undefined

  /** @param prefix where the store records the applied migrations */
  constructor(needs: MigrationsNeeds, { prefix = 'migrations/' }: { prefix?: string } = {}) {
    this.#needs = needs
    this.#prefix = prefix
  }

  async load(): Promise<void> {
    for (const { key } of await this.#needs.store.range(this.#prefix))
      this.#applied.add(Number(key.slice(this.#prefix.length)))
  }

  has(number: number): boolean {
    return this.#applied.has(number)
  }

  /**
   * Applies the migrations in their order. One that is not ready waits for {@link start}, and does not hold up the others.
   * @throws the error of a migration, because the leader cannot work with half-converted state
   */
  async run(migrations: readonly Migration[]): Promise<void> {
    for (const migration of migrations.filter(({ number, isRepeated }) => isRepeated || !this.has(number))) {
      if (migration.isReady?.() ?? true) await this.#apply(migration)
      else this.#waiting.push(migration)
    }
  }

  start(): void {
    this.#retryAfter(RETRY_MS)
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    this.#timer?.cancel()
    await this.#running
  }

  #retryAfter(waitMs: number): void {
    if (this.#waiting.length === 0 || this.#stopped.signal.aborted) return
    this.#timer = this.#needs.clock.after(waitMs, () => {
      this.#running = this.#applyReady()
    })
  }

  /** Never rejects. */
  async #applyReady(): Promise<void> {
    try {
      for (const migration of this.#waiting.filter((each) => each.isReady?.())) {
        await this.#apply(migration)
        this.#waiting = this.#waiting.filter((each) => each !== migration)
        this.#needs.onChange?.()
      }
      this.#retryAfter(RETRY_MS)
    } catch (error) {
      if (this.#stopped.signal.aborted) return

      this.#needs.log.error('Failed to migrate the stored state, and will retry', { reason: messageOf(error) })
      this.#retryAfter(RETRY_AFTER_FAILURE_MS)
    }
  }

  async #apply(migration: Migration): Promise<void> {
    const { clock, log, store } = this.#needs
    const { number, title } = migration
    await migration.apply(this.#stopped.signal)
    if (this.has(number)) return

    await put(store, this.#prefix + String(number).padStart(4, '0'), jsonValue({ title, appliedAtMs: clock.wallMs() }))
    this.#applied.add(number)
    log.debug('Applied migration', { number, title })
  }
}
