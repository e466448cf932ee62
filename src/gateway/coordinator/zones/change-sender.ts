import { messageOf, P2PError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/time.ts'
import type { NameChange } from './provider.ts'

/** Cloudflare's limit on its free plan. */
const BATCH_RECORDS_MAX = 200
/** Refused changes are retried one by one, within a sixth of Cloudflare's rate limit. */
const RETRIES = { max: 20, perMs: 30_000 }

/** Sends changes in batches, removals first. A name that the provider refuses does not hold up the others. */
export class ChangeSender {
  readonly #clock: Clock
  readonly #apply: (changes: readonly NameChange[]) => Promise<void>
  /** By name. `triedMs` is absent until the change has been sent alone. */
  #refused = new Map<string, { reason: string; triedMs?: number }>()
  #window = { sinceMs: -Infinity, retries: 0 }

  constructor(clock: Clock, apply: (changes: readonly NameChange[]) => Promise<void>) {
    this.#clock = clock
    this.#apply = apply
  }

  refusalOf(name: string): string | undefined {
    return this.#refused.get(name)?.reason
  }

  /** @returns whether anything was changed */
  async send(changes: readonly NameChange[]): Promise<boolean> {
    const names = new Set(changes.map(({ name }) => name))
    this.#refused = new Map([...this.#refused].filter(([name]) => names.has(name)))
    const removals = changes.filter(({ add }) => add.length === 0)
    const others = changes.filter(({ name, add }) => add.length > 0 && !this.#refused.has(name))
    let hasChanged = false
    for (const batch of [...batchesOf(removals), ...batchesOf(others)])
      hasChanged = (await this.#try(batch)) || hasChanged
    const nowMs = this.#clock.nowMs()
    if (nowMs - this.#window.sinceMs >= RETRIES.perMs) this.#window = { sinceMs: nowMs, retries: 0 }
    const triedMs = ({ name }: NameChange): number => this.#refused.get(name)?.triedMs ?? Number.MIN_SAFE_INTEGER
    const due = changes.filter((change) => this.#refused.has(change.name) && nowMs - triedMs(change) >= RETRIES.perMs)
    for (const change of due.sort((a, b) => triedMs(a) - triedMs(b)).slice(0, RETRIES.max - this.#window.retries)) {
      this.#window.retries++
      hasChanged = (await this.#try([change])) || hasChanged
    }
    return hasChanged
  }

  async #try(batch: readonly NameChange[]): Promise<boolean> {
    try {
      await this.#apply(batch)
      for (const { name } of batch) this.#refused.delete(name)
      return true
    } catch (error) {
      if (!(error instanceof P2PError && error.details.isRefusal)) throw error
      const refusal = { reason: messageOf(error), ...(batch.length === 1 && { triedMs: this.#clock.nowMs() }) }
      for (const { name } of batch) this.#refused.set(name, { ...this.#refused.get(name), ...refusal })
      return false
    }
  }
}

function batchesOf(changes: readonly NameChange[]): NameChange[][] {
  const batches: NameChange[][] = []
  let records = Infinity
  for (const change of changes) {
    const size = change.add.length + change.remove.length
    if (records + size > BATCH_RECORDS_MAX) {
      batches.push([])
      records = 0
    }
    batches.at(-1)?.push(change)
    records += size
  }
  return batches
}
