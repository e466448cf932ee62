import type { ServiceKind } from '../../base/service-name.ts'
import type { ContainerImage, Manifest } from '../../service/index.ts'
import type { ArtifactDigest } from '../contract/deployment.ts'

/** A verified, read-only artifact that is unpacked on this node's disk. */
export interface UnpackedArtifact {
  folder: string
  manifest: Manifest
  kind: ServiceKind
  image?: ContainerImage
}

/** Fetches artifacts and caches them on this node. */
export interface AgentArtifacts {
  /** Whether the artifact is unpacked on this node. */
  has(digest: ArtifactDigest): boolean
  /**
   * Fetches a missing artifact, preferring neighbours, then verifies and unpacks it.
   * @throws {P2PError} if the artifact is unavailable; the message includes the fix
   */
  ensure(
    digest: ArtifactDigest,
    signal: AbortSignal,
    onProgress?: (progress: { bytes: number } | { unpackedFraction: number }) => void,
  ): Promise<UnpackedArtifact>
  /**
   * Removes every artifact that `wanted` does not return.
   * @param wanted called before each removal, so that artifacts needed by a newer plan are retained
   */
  keepOnly(wanted: () => ReadonlySet<ArtifactDigest>): Promise<void>
}
