import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import type { ArtifactDigest } from '../../deploy/contract/deployment.ts'
import { type Group, isPresent } from './group.ts'

const FETCH_MS = 10 * 60_000
/** A bundle that no node has stays missing until it is deployed again, so it is not requested on every pass. */
const RETRY_MS = 30_000

/** Keeps a copy of every bundle that the cluster's state names on this coordinator. */
export class BundleMirror {
  readonly #group: Group
  /** When each failed bundle is next requested. */
  readonly #retries = new Map<ArtifactDigest, number>()
  #wanted: ReadonlySet<ArtifactDigest> = new Set()
  #running: Promise<void> | undefined

  constructor(group: Group) {
    this.#group = group
  }

  /** Resolves once the current pass has ended. Never rejects. */
  get settled(): Promise<void> {
    return this.#running ?? Promise.resolve()
  }

  /** Fetches the missing bundles in the background. A standby also deletes those that are no longer named. */
  want(digests: readonly ArtifactDigest[]): void {
    this.#wanted = new Set(digests)
    for (const digest of this.#retries.keys()) if (!this.#wanted.has(digest)) this.#retries.delete(digest)
    this.#running ??= this.#pass()
      .catch((error: unknown) => this.#group.log.warning('Failed to remove old bundles', { reason: messageOf(error) }))
      .finally(() => {
        this.#running = undefined
      })
  }

  async #pass(): Promise<void> {
    const { node, clock, log, signal } = this.#group
    const { store, fetchBundle } = node.deployments
    const isDue = (digest: ArtifactDigest): boolean =>
      (!store.get(digest) || store.lacksLayers(digest)) && (this.#retries.get(digest) ?? 0) <= clock.nowMs()
    for (
      let digest = [...this.#wanted].find(isDue);
      digest && !signal.aborted;
      digest = [...this.#wanted].find(isDue)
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
    const hasSurplus = store.list().some(({ digest }) => !this.#wanted.has(digest))
    if (hasSurplus && !node.control.term) await store.collect(this.#wanted)
  }
}

/**
 * Resolves once a second coordinator has the bundle, or as soon as it is clear that none can be reached.
 * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE if the standbys respond but cannot store it
 */
export async function replicateBundle(group: Group, digest: ArtifactDigest): Promise<void> {
  const standbys = group.node.gossip
    .members()
    .filter(({ record }) => record.role === 'coordinator' && record.nodeId !== group.config.nodeId)
    .map(({ record }) => record.nodeId)
    .filter((nodeId) => isPresent(group, nodeId))
  if (standbys.length === 0) return
  try {
    await Promise.any(standbys.map((nodeId) => group.ask(nodeId, 'fetch', { digest }, FETCH_MS)))
  } catch (error) {
    const failures = (error as AggregateError).errors.flatMap((failure: unknown, index) =>
      /^P2P_(ARTIFACT|BUNDLE|STORAGE)_/.test(codeOf(failure) ?? '') ? `${standbys[index]}: ${messageOf(failure)}` : [],
    )
    if (failures.length === 0)
      return group.log.warning('No standby is reachable to take a copy of the bundle', { digest })
    const message = `No standby could store a copy of the bundle, so nothing was changed (${failures.join('; ')})`
    throw new DeployError('P2P_ARTIFACT_UNAVAILABLE', message, { digest })
  }
}
