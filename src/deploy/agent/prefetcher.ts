import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { AgentArtifacts } from './deployment-spec.ts'

interface PrefetcherNeeds {
  artifacts: AgentArtifacts
  log: Logger
  onFetched: () => void
}

/** Fetches bundles and loads images ahead of their rollouts, one at a time. Each is tried once: the rollout retries, and reports a failure. */
export class Prefetcher {
  readonly #needs: PrefetcherNeeds
  readonly #queue = new SerialQueue()
  readonly #fetches = new Map<ArtifactDigest, AbortController>()

  constructor(needs: PrefetcherNeeds) {
    this.#needs = needs
  }

  /** @param assigned bundles whose rollouts have reached this node. Their fetches are not interrupted */
  setTarget(upcoming: readonly ArtifactDigest[], assigned: readonly ArtifactDigest[]): void {
    const { artifacts, log, onFetched } = this.#needs
    for (const [digest, fetch] of this.#fetches) {
      if (upcoming.includes(digest) || assigned.includes(digest)) continue
      fetch.abort(new Error('the bundle is no longer needed'))
      this.#fetches.delete(digest)
    }
    for (const digest of upcoming) {
      if (this.#fetches.has(digest)) continue
      const fetch = new AbortController()
      this.#fetches.set(digest, fetch)
      this.#queue
        .run(async () => {
          if (fetch.signal.aborted || artifacts.has(digest)) return
          await artifacts.ensure(digest, fetch.signal)
          onFetched()
        })
        .catch((error: unknown) => log.debug('Failed to prefetch a bundle', { digest, reason: messageOf(error) }))
    }
  }

  async stop(): Promise<void> {
    this.setTarget([], [])
    await this.#queue.settled
  }
}
