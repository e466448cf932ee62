import type { ImageConfig } from '../../bundles/index.ts'
import type { ContainerProgram } from '../../service/index.ts'

/** The image that a service is deployed with. */
export interface DeployedImage {
  service: string
  config: string
  facts: ImageConfig
}

export interface ImageRequest {
  container: ContainerProgram
  service: string
  folder: string
  /** Such as `linux/arm64`, optionally followed by a variant. */
  platform: string
  pull: boolean
  /** What the name means to the cluster. Absent with `pull`, and for a name that is new. */
  deployed?: DeployedImage | undefined
  /** For a build on this machine: the base images of the service's running build, if a node made that. */
  bases?: readonly { name: string; config: string }[] | undefined
  /** An empty directory for the image's layers. */
  directory: string
  /** Whether the cluster has all layers of an image, which then need not be exported. */
  isStored: (diffIds: readonly string[]) => Promise<boolean>
  signal: AbortSignal
}

/** An image from the user's engine or from a registry. */
export interface ObtainedImage {
  config: string
  facts: ImageConfig
  /** Provides a layer, compressed or not. Call it at most once for each. @param index 0 for the base layer */
  layerFile(
    index: number,
    signal: AbortSignal,
    onProgress: (receivedBytes: number, sizeBytes: number) => void,
  ): Promise<string>
}
