import type { ServiceContract } from '../../service/index.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { ArtifactUploads } from '../../bundles/contract/artifact-uploads.ts'

/** The orchestrator's view of the coordinator's bundles. */
export interface OrchestratorArtifacts {
  get(digest: ArtifactDigest): ArtifactFacts | undefined
  /**
   * Discovers a bundle's methods and validates a configuration. The service's code is loaded but not initialised.
   * @param config the deployment's configuration, which overrides the values in the manifest
   * @throws {P2PError} if the methods cannot be determined without running the service
   */
  describe(facts: ArtifactFacts, config: Deployment['config']): Promise<ServiceContract>
  /** Streams a bundle. Omitted in a simulation. */
  read?: (digest: ArtifactDigest, signal: AbortSignal) => AsyncIterable<Uint8Array>
  /** Accepts what nodes have built. Omitted in a simulation. */
  uploads?: Pick<ArtifactUploads, 'list' | 'findLayers' | 'begin' | 'append' | 'commit'>
  /** Resolves once the artifact would survive the loss of this machine. Omitted if there is no other coordinator. */
  replicate?: (digest: ArtifactDigest) => Promise<void>
  /** Removes a bundle immediately, with the layers that no other bundle lists. */
  discard(digest: ArtifactDigest): Promise<void>
  /** Removes artifacts that are not in `keep`, except recent uploads. When space is low, any artifact that is not in `needed` may be removed. */
  keepOnly(keep: ReadonlySet<ArtifactDigest>, needed: ReadonlySet<ArtifactDigest>): Promise<void>
}
