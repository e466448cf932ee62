import { backoffMs } from '../../../base/async/backoff.ts'
import { messageOf, P2PError } from '../../../base/errors.ts'
import type { Clock } from '../../../base/time.ts'
import type { NameChange } from './provider.ts'

/** Cloudflare's limit on its free plan. */
const BATCH_RECORDS_MAX = 200
/** Finds one bad change in a full batch. Each split costs two requests, so retries use a sixth of Cloudflare's rate limit. */
const SPLITS_MAX = 8
const RETRY = { minMs: 2_000, maxMs: 30_000 }
const LASTING_RETRIES = 2

interface Refusal {
  name: string
  /** Absent once the provider has accepted the change. */
  reason: string | undefined
  /** When the change was last sent alone. */
  aloneAtMs: number
}

/** Sends changes in batches, removals first. A refused batch is halved, so that one bad name does not hold up the others. */
export class ChangeSender {
  readonly #clock: Clock
  readonly #apply: (changes: readonly NameChange[]) => Promise<void>
  /** By {@link keyOf}. */
  #refusals = new Map<string, Refusal>()
  #refusedAtMs = 0
  /** How often the refused changes have been retried since the latest new refusal. */
  #retries = 0

  constructor(clock: Clock, apply: (changes: readonly NameChange[]) => Promise<void>) {
    this.#clock = clock
    this.#apply = apply
  }

  /** Infinite if no change is waiting for a retry. */
  get retryAtMs(): number {
    const isWaiting = this.#refusals.values().some(({ reason }) => reason !== undefined)
    return isWaiting ? this.#refusedAtMs + backoffMs(RETRY, this.#retries + 1) : Infinity
  }

  refusalOf(name: string): string | undefined {
    return this.#refusals.values().find((each) => each.name === name && each.reason !== undefined)?.reason
  }

  /** Ignores a refusal that a retry may soon overcome, because a script reports an outage in the same way. */
  lastingRefusalOf(name: string): string | undefined {
    return this.#retries >= LASTING_RETRIES ? this.refusalOf(name) : undefined
  }

  /** @returns the changes that the provider accepted */
  async send(changes: readonly NameChange[]): Promise<NameChange[]> {
    const keys = new Set(changes.map(keyOf))
    this.#refusals = new Map([...this.#refusals].filter(([key]) => keys.has(key)))
    const refusalOf = (change: NameChange): Refusal | undefined => this.#refusals.get(keyOf(change))
    const fresh = changes.filter((change) => refusalOf(change)?.reason === undefined)
    if (this.#clock.nowMs() < this.retryAtMs) return this.#sendAll(fresh)
    const aloneAtMs = (change: NameChange): number => refusalOf(change)?.aloneAtMs ?? 0
    const due = [...new Set(changes).difference(new Set(fresh))].sort((a, b) => aloneAtMs(a) - aloneAtMs(b))
    this.#retries++
    this.#refusedAtMs = this.#clock.nowMs()
    return [...(await this.#sendAll(fresh)), ...(await this.#sendAll(due))]
  }

  /** Schedules a retry of changes that had no effect. */
  refuse(changes: readonly NameChange[], reason: string): void {
    const nowMs = this.#clock.nowMs()
    for (const change of changes) {
      const earlier = this.#refusals.get(keyOf(change))
      if (!earlier) {
        this.#retries = 0
        this.#refusedAtMs = nowMs
      }
      const aloneAtMs = changes.length === 1 ? nowMs : (earlier?.aloneAtMs ?? 0)
      this.#refusals.set(keyOf(change), { name: change.name, reason, aloneAtMs })
    }
  }

  async #sendAll(changes: readonly NameChange[]): Promise<NameChange[]> {
    const { removals = [], others = [] } = Object.groupBy(changes, ({ add }) => (add[0] ? 'others' : 'removals'))
    const batches = [...batchesOf(removals), ...batchesOf(others)]
    const accepted: NameChange[] = []
    for (let splits = 0, batch = batches.shift(); batch; batch = batches.shift()) {
      const middle = batch.length >> 1
      if (await this.#try(batch)) accepted.push(...batch)
      else if (middle > 0 && splits++ < SPLITS_MAX) batches.unshift(batch.slice(0, middle), batch.slice(middle))
    }
    return accepted
  }

  async #try(batch: readonly NameChange[]): Promise<boolean> {
    try {
      await this.#apply(batch)
    } catch (error) {
      if (!(error instanceof P2PError && error.details.isRefusal)) throw error
      this.refuse(batch, messageOf(error))
      return false
    }
    for (const refusal of batch.map((change) => this.#refusals.get(keyOf(change))))
      if (refusal) refusal.reason = undefined
    return true
  }
}

/** A refusal applies only to the same records, so a refused addition never delays a removal. */
function keyOf({ name, add, remove }: NameChange): string {
  return JSON.stringify([name, ...[add, remove].map((records) => records.map(({ value }) => value).sort())])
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
