import { Readable } from 'node:stream'
import type { Logger } from '../../base/logging/log.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { RolloutStatus } from '../../deploy/contract/deployment.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { COMMENT, RETRY_FIELD, StreamLifetime, type StreamLifetimeNeeds } from '../server/stream-lifetime.ts'
import type { Rights } from '../../access/rights/rights.ts'

export interface RolloutEventsNeeds extends StreamLifetimeNeeds {
  log: Logger
  rights: Pick<Rights, 'withoutForeignNames'>
  deployments: Pick<Orchestrator, 'get' | 'follow'>
}

/**
 * Streams a service's latest rollout as server-sent events named `rollout`. Each event carries the full status. The stream ends when the
 * rollout finishes or the {@link StreamLifetime} expires. Only the latest status is buffered, so a slow client uses no extra memory.
 */
export function rolloutEvents(needs: RolloutEventsNeeds, service: string): Readable {
  return new RolloutEvents(needs, service)
}

class RolloutEvents extends Readable {
  readonly #needs: RolloutEventsNeeds
  readonly #following = new AbortController()
  readonly #lifetime: StreamLifetime
  #canPush = false
  /** The latest status that has not been sent yet. */
  #newest: RolloutStatus | undefined
  #hasEnded = false

  constructor(needs: RolloutEventsNeeds, service: string) {
    super()
    this.#needs = needs
    this.push(RETRY_FIELD)
    this.#lifetime = new StreamLifetime(needs, { beat: () => this.#sendHeartbeat(), end: () => this.#end() })
    if (needs.feed.stopped.aborted) this.#end()
    else void this.#follow(service)
  }

  override _read(): void {
    this.#canPush = true
    this.#flush()
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#release()
    done(error)
  }

  /** Never rejects. */
  async #follow(service: string): Promise<void> {
    const { deployments, log } = this.#needs
    const { signal } = this.#following
    try {
      const now = deployments.get(service).rollout
      if (now) this.#publish(now)
      if (now?.state === 'running') {
        for await (const status of deployments.follow(service, signal)) this.#publish(status)
      }
    } catch (error) {
      // Logging the error is enough, because the client receives the same error when it reconnects. The service may simply have been removed.
      if (!signal.aborted) log.warning('Failed to follow rollout', { service, error })
    }
    if (!signal.aborted) this.#end()
  }

  #publish(status: RolloutStatus): void {
    this.#newest = this.#needs.rights.withoutForeignNames(status)
    this.#flush()
  }

  #flush(): void {
    if (!this.#canPush) return
    if (this.#newest) {
      const text = `event: rollout\ndata: ${JSON.stringify(toSnakeCase(this.#newest))}\n\n`
      this.#newest = undefined
      this.#canPush = this.push(text)
    }
    if (this.#hasEnded && !this.#newest) this.push(null)
  }

  #sendHeartbeat(): void {
    if (this.#canPush) this.#canPush = this.push(COMMENT)
  }

  /** Ends the stream once the client has read the latest status. */
  #end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#release()
    this.#flush()
  }

  #release(): void {
    this.#following.abort()
    this.#lifetime.release()
  }
}
