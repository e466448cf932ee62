import type { Component } from '../../base/component.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { ArtifactStore } from '../../bundles/index.ts'

/** A bundle that no node has stays missing until it is deployed again, so it is not requested on every pass. */
const RETRY_MS = 30_000
/** Interval at which the leader checks for missing bundles. */
const CHECK_MS = 5_000

export interface BundleMirrorNeeds {
  clock: Clock
  log: Logger
  store: Pick<ArtifactStore, 'get' | 'list' | 'lacksLayers' | 'collect'>
  fetchBundle: (digest: ArtifactDigest, signal: AbortSignal) => Promise<void>
  isLeading: () => boolean
  /** Returns the bundles that the cluster's state names, or undefined unless this node serves as the leader. */
  namedBundles(): Promise<readonly ArtifactDigest[]> | undefined
}

/**
 * Keeps a mirror of every bundle that the cluster's state names on this coordinator, which can then sign it with its current certificate.
 * After a restore, the mirrors come from the workers.
 */
export class BundleMirror implements Component {
  readonly name = 'bundle mirror'
  readonly #needs: BundleMirrorNeeds
  readonly #stopped = new AbortController()
  #timer: Timer | undefined
  /** When each failed bundle is next requested. */
  readonly #retries = new Map<ArtifactDigest, number>()
  #required: ReadonlySet<ArtifactDigest> = new Set()
  #running: Promise<void> | undefined

  constructor(needs: BundleMirrorNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    this.#timer = this.#needs.clock.every(CHECK_MS, () => {
      this.#needs.namedBundles()?.then(
        (digests) => this.want(digests),
        (error: unknown) => this.#needs.log.debug('Failed to list the retained bundles', { reason: messageOf(error) }),
      )
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort(new Error('the node is stopping'))
    await this.settled
  }

  /** Resolves once the current pass has ended. Never rejects. */
  get settled(): Promise<void> {
    return this.#running ?? Promise.resolve()
  }

  /** Fetches the missing bundles in the background. A standby also deletes those that are no longer named. */
  want(digests: readonly ArtifactDigest[]): void {
    this.#required = new Set(digests)
    for (const digest of this.#retries.keys()) if (!this.#required.has(digest)) this.#retries.delete(digest)
    this.#running ??= this.#pass()
      .catch((error: unknown) => this.#needs.log.warning('Failed to remove old bundles', { reason: messageOf(error) }))
      .finally(() => {
        this.#running = undefined
      })
  }

  async #pass(): Promise<void> {
    const { store, fetchBundle, isLeading, clock, log } = this.#needs
    const { signal } = this.#stopped
    const isDue = (digest: ArtifactDigest): boolean =>
      (!store.get(digest) || store.lacksLayers(digest)) && (this.#retries.get(digest) ?? 0) <= clock.nowMs()
    for (
      let digest = [...this.#required].find(isDue);
      digest && !signal.aborted;
      digest = [...this.#required].find(isDue)
    ) {
      const isFirstAttempt = !this.#retries.has(digest)
      try {
        await fetchBundle(digest, signal)
      } catch (error) {
        if (isFirstAttempt && !signal.aborted)
          log.warning('Failed to copy bundle', { digest, reason: messageOf(error) })
      }
      this.#retries.set(digest, clock.nowMs() + RETRY_MS)
    }
    if (isLeading() || signal.aborted) return

    const hasSurplus = store.list().some(({ digest }) => !this.#required.has(digest))
    if (hasSurplus) await store.collect(this.#required)
  }
}
