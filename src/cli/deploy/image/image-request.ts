import type { ImageConfig } from '../../../bundles/index.ts'
import type { ContainerProgram } from '../../../service/index.ts'

export interface ImageRequest {
  container: ContainerProgram
  service: string
  folder: string
  /** Such as `linux/arm64`, optionally followed by a variant. */
  platform: string
  pull: boolean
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
  /** Call it when the cluster has all layers. */
  onStored?(): Promise<void>
}

export function withoutVariant(platform: string): string {
  return platform.split('/', 2).join('/')
}
