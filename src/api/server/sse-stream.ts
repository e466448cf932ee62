import { Readable } from 'node:stream'
import { COMMENT, RETRY_FIELD, StreamLifetime, type StreamLifetimeNeeds } from './stream-lifetime.ts'

/**
 * Streams groups of items as server-sent events for the duration of a {@link StreamLifetime}. The client then reconnects with its last event ID.
 * The source is read only as fast as the client reads.
 * @param follow subscribes to the source until the signal aborts
 * @param textOf formats one event, whose data must not contain line breaks
 */
export function sseStream<T>(
  needs: StreamLifetimeNeeds,
  follow: (signal: AbortSignal) => AsyncIterable<readonly T[]>,
  textOf: (group: readonly T[]) => string,
): Readable {
  return new GroupStream(needs, follow, textOf)
}

class GroupStream<T> extends Readable {
  readonly #textOf: (group: readonly T[]) => string
  readonly #ended = new AbortController()
  readonly #groups: AsyncIterator<readonly T[]>
  readonly #lifetime: StreamLifetime
  #isReading = false
  #canPush = false

  constructor(
    needs: StreamLifetimeNeeds,
    follow: (signal: AbortSignal) => AsyncIterable<readonly T[]>,
    textOf: (group: readonly T[]) => string,
  ) {
    super()
    this.#textOf = textOf
    this.#groups = follow(this.#ended.signal)[Symbol.asyncIterator]()
    this.#lifetime = new StreamLifetime(needs, { beat: () => this.#sendHeartbeat(), end: () => this.#ended.abort() })
    if (needs.feed.stopped.aborted) this.#ended.abort()
    // Send an SSE comment, so that the client sees immediately that the connection is open.
    this.push(RETRY_FIELD + COMMENT)
  }

  override _read(): void {
    this.#canPush = true
    if (!this.#isReading) void this.#flush()
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#release()
    done(error)
  }

  /** Never rejects. */
  async #flush(): Promise<void> {
    this.#isReading = true
    try {
      while (this.#canPush && !this.destroyed) {
        const group = await this.#groups.next()
        // Do not end a destroyed stream: it would look like a normal end, and the connection would stay open.
        if (this.destroyed) return
        if (group.done) {
          this.#release()
          this.push(null)
          return
        }
        this.#canPush = this.push(this.#textOf(group.value))
      }
    } catch (error) {
      this.destroy(error as Error)
    } finally {
      this.#isReading = false
    }
  }

  #sendHeartbeat(): void {
    if (this.#canPush) this.#canPush = this.push(COMMENT)
  }

  #release(): void {
    this.#ended.abort()
    this.#lifetime.release()
  }
}

/** Parses the `Last-Event-ID` header as a position in a stream. An invalid value is treated as absent. */
export function lastEventIdOf(header: string | string[] | undefined): number | undefined {
  return typeof header === 'string' && /^\d{1,15}$/.test(header) ? Number(header) : undefined
}
