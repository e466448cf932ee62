import { backoffMs } from '../../base/async/backoff.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'

/** A collector's response. */
export interface PostResponse {
  status: number
  /** The `Retry-After` header in milliseconds, if present. */
  retryAfterMs: number | undefined
  /** The start of the response body. */
  body: string
}

/** Sends one request. Rejects if there is no response. */
export type Post = (path: string, body: string, signal: AbortSignal) => Promise<PostResponse>

export interface OtlpSenderNeeds {
  clock: Clock
  random: Random
  log: Logger
  post: Post
}

export interface OtlpSenderOptions<Item> {
  /** Request path, such as `/v1/logs`. */
  path: string
  /** Name of the items, for log messages. */
  what: string
  encode: (items: readonly Item[]) => object
  batchMax: number
  /** Maximum number of queued items. The oldest are dropped first. */
  waitingMax: number
  /** How long to wait for more items before sending, so that a busy node makes few requests. */
  gatherMs: number
}

export interface SenderStats {
  sent: number
  /** Items dropped because the queue was full, the collector rejected them, or the node stopped. */
  lost: number
  waiting: number
}

/** HTTP statuses after which a batch is sent again (OTLP, "Retryable Response Codes"). */
const RETRYABLE: readonly number[] = [429, 502, 503, 504]
const RETRY = { minMs: 1_000, maxMs: 60_000 }
/** Maximum `Retry-After` delay that is honoured. A longer delay is assumed to be a mistake. */
const RETRY_AFTER_MS_MAX = 24 * 3_600_000
/** Grace period for sending the remaining items at shutdown. */
const SHUTDOWN_MS_MAX = 1_000
/** Minimum interval between warnings about dropped items. */
const WARN_EVERY_MS = 60_000

/**
 * Sends items from a bounded queue to a collector in batches, one request at a time. While the collector is unavailable, requests are retried
 * with backoff. Items that the collector rejects are dropped.
 */
export class OtlpSender<Item> {
  readonly #needs: OtlpSenderNeeds
  readonly #options: OtlpSenderOptions<Item>
  readonly #stop = new AbortController()
  #waiting: Item[] = []
  #gathering: Timer | undefined
  #sending: Promise<void> | undefined
  #isStopping = false
  #sent = 0
  #lost = 0
  #lostSinceWarning = 0
  #warnTimer: Timer | undefined

  constructor(needs: OtlpSenderNeeds, options: OtlpSenderOptions<Item>) {
    this.#needs = needs
    this.#options = options
  }

  add(item: Item): void {
    if (this.#isStopping) return
    const { batchMax, waitingMax, gatherMs } = this.#options
    this.#waiting.push(item)
    // Drop a whole batch, because removing one item at a time would shift the array for every new item.
    if (this.#waiting.length > waitingMax)
      this.#drop(this.#waiting.splice(0, batchMax).length, 'the collector is too slow')
    if (this.#sending) return
    if (this.#waiting.length >= batchMax) this.#send()
    else this.#gathering ??= this.#needs.clock.after(gatherMs, () => this.#send())
  }

  stats(): SenderStats {
    return { sent: this.#sent, lost: this.#lost, waiting: this.#waiting.length }
  }

  /** Sends the queued items within a short grace period. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopping = true
    this.#send()
    const limit = this.#needs.clock.after(SHUTDOWN_MS_MAX, () => this.#stop.abort())
    await this.#sending
    limit.cancel()
    this.#warnTimer?.cancel()
    this.#lost += this.#waiting.length
    this.#waiting = []
  }

  #send(): void {
    this.#gathering?.cancel()
    this.#gathering = undefined
    this.#sending ??= this.#sendAll().finally(() => {
      this.#sending = undefined
      // More items arrived in the meantime, but not enough for a full batch.
      if (this.#waiting.length > 0 && !this.#isStopping) {
        this.#gathering ??= this.#needs.clock.after(this.#options.gatherMs, () => this.#send())
      }
    })
  }

  /** Never rejects. */
  async #sendAll(): Promise<void> {
    const { batchMax } = this.#options
    do {
      const batch = this.#waiting.splice(0, batchMax)
      if (batch.length > 0) await this.#deliver(batch)
    } while (
      !this.#stop.signal.aborted &&
      (this.#waiting.length >= batchMax || (this.#isStopping && this.#waiting.length > 0))
    )
  }

  async #deliver(batch: readonly Item[]): Promise<void> {
    const { clock, random, post } = this.#needs
    const { path, encode } = this.#options
    const { signal } = this.#stop
    const body = JSON.stringify(encode(batch))
    for (let failures = 1; ; failures++) {
      const { answer, why } = await post(path, body, signal).then(
        (received) => ({ answer: received, why: `it responded with status ${received.status}` }),
        (error: unknown) => ({ answer: undefined, why: messageOf(error) }),
      )
      if (answer && answer.status < 300) {
        this.#onDelivered(batch.length, answer.body)
        return
      }
      const isRetryable = !answer || RETRYABLE.includes(answer.status)
      if (!isRetryable || this.#isStopping) {
        this.#drop(batch.length, why)
        return
      }
      const requestedMs = answer?.retryAfterMs
      const waitMs =
        requestedMs === undefined
          ? backoffMs(RETRY, failures, random.float())
          : Math.min(requestedMs, RETRY_AFTER_MS_MAX)
      await delay(clock, waitMs, signal).catch(() => {})
    }
  }

  /** A successful response may still report rejected items (OTLP, "Partial Success"). */
  #onDelivered(count: number, body: string): void {
    const rejected = Math.min(count, rejectedIn(body))
    this.#sent += count - rejected
    if (rejected > 0) this.#drop(rejected, 'it rejected part of the batch')
  }

  #drop(count: number, why: string): void {
    this.#lost += count
    this.#lostSinceWarning += count
    if (this.#warnTimer || this.#isStopping) return
    const { log, clock } = this.#needs
    const { what, path } = this.#options
    log.warning(`Failed to export ${what} to the OpenTelemetry collector`, { path, lost: this.#lostSinceWarning, why })
    this.#lostSinceWarning = 0
    this.#warnTimer = clock.after(WARN_EVERY_MS, () => {
      this.#warnTimer = undefined
      if (this.#lostSinceWarning > 0) this.#drop(0, why)
    })
  }
}

const REJECTED = ['rejectedLogRecords', 'rejectedSpans', 'rejectedDataPoints'] as const

function rejectedIn(body: string): number {
  try {
    const { partialSuccess } = JSON.parse(body) as { partialSuccess?: Record<string, unknown> }
    const counts = REJECTED.map((name) => Number(partialSuccess?.[name] ?? 0))
    return Math.max(0, ...counts.filter((count) => Number.isSafeInteger(count)))
  } catch {
    // The status indicated success, so ignore an unparsable body.
    return 0
  }
}
