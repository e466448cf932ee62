import type { NodeId } from '../../base/cluster/identity.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'

/** A node that may have an artifact. */
export interface ArtifactSource {
  readonly nodeId: NodeId
  /** Coordinators are tried last, because the whole cluster depends on their bandwidth. */
  readonly isCoordinator: boolean
  /**
   * Streams the artifact from `offset` to the end. Chunks are at most 256 KiB, and each is requested only after the previous chunk has been
   * stored.
   * @param length stops after this many bytes; only for a node that has answered {@link segments}
   * @throws P2P_ARTIFACT_UNKNOWN if the node does not have the artifact
   */
  read(digest: ArtifactDigest, offset: number, signal: AbortSignal, length?: number): AsyncIterable<Uint8Array>
  /** Lists the `digest` and `sizeBytes` of a bundle's segments. The response is not validated. */
  segments?(digest: ArtifactDigest, signal: AbortSignal): Promise<unknown>
}

/** Maximum size of a chunk that is read, sent or accepted. */
export const CHUNK_BYTES_MAX = 256 * 1_024
