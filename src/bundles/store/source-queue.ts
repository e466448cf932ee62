import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactSource } from './artifact-source.ts'

/** A source is dropped after this many failures. */
const FAILURES_MAX = 3

/** Cycles through sources: first neighbours, in random order to spread the load, then coordinators. */
export class SourceQueue {
  readonly #digest: ArtifactDigest
  readonly #queue: ArtifactSource[]
  readonly #failures = new Map<NodeId, number>()
  readonly #reasons = new Map<NodeId, string>()
  /** Whether a source that may still have the artifact was dropped. */
  #mayRecover = false

  constructor(digest: ArtifactDigest, sources: readonly ArtifactSource[], random: Random) {
    this.#digest = digest
    const neighbours = sources.filter((source) => !source.isCoordinator)
    const coordinators = sources.filter((source) => source.isCoordinator)
    this.#queue = [...shuffle(random, neighbours), ...shuffle(random, coordinators)]
  }

  /** Returns the next source. @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE if no source is left */
  next(): ArtifactSource {
    const [source] = this.#queue
    if (source) return source
    const reasons = [...this.#reasons].map(([nodeId, reason]) => `${nodeId}: ${reason}`)
    throw new DeployError(
      'P2P_ARTIFACT_UNAVAILABLE',
      `Cannot fetch artifact ${this.#digest} from any node (${reasons.length > 0 ? reasons.join('; ') : 'no node has it'}). The fetch will be retried; check that a coordinator is up`,
      { digest: this.#digest, reasons, isLost: !this.#mayRecover },
    )
  }

  /** Moves a failed source to the back of the queue, or drops it. */
  failed(nodeId: NodeId, reason: string, isFinal: boolean): void {
    const failures = (this.#failures.get(nodeId) ?? 0) + 1
    this.#failures.set(nodeId, failures)
    this.#reasons.set(nodeId, reason)
    const index = this.#queue.findIndex((source) => source.nodeId === nodeId)
    const [source] = index < 0 ? [] : this.#queue.splice(index, 1)
    if (source && !isFinal && failures < FAILURES_MAX) this.#queue.push(source)
    else if (!isFinal) this.#mayRecover = true
  }
}
