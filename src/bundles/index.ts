export { bundleError } from './archive/bundle-error.ts'
export { BundleFolders, type UnpackedBundle } from './archive/bundle-folders.ts'
export { BUNDLE_LIMITS } from './archive/bundle-limits.ts'
export { ByteStreamReader } from './archive/byte-reader.ts'
export { checkNames } from './archive/entry-name.ts'
export { DEVELOPMENT_CONFIG, exclusionOf } from './archive/exclusions.ts'
export { joinChunks } from './archive/join-chunks.ts'
export { type PackedFile, fileOnDisk, generatedFile } from './archive/packed-file.ts'
export { readBundle, readBundleManifest } from './archive/read-bundle.ts'
export type { SignedBundle } from './archive/signed-bundle.ts'
export { type PackedBundle, packFiles } from './archive/write-bundle.ts'
export { type ImageConfig, parseImageConfig } from './image/bundle-image.ts'
export { imageArchive } from './image/image-archive.ts'
export { imageFailure, isImageFailure } from './image/image-failure.ts'
export { CutExportError, gzippedLayer, SavedArchive, type SavedImage } from './image/saved-image.ts'
export {
  NO_PERMISSIONS,
  effectivePermissions,
  missingGrants,
  missingPrivileges,
  withoutUnusedPrivileges,
} from './permissions.ts'
export { type ArtifactFacts, fixedPorts, layersOf } from './store/artifact-facts.ts'
export { ArtifactFetcher } from './store/artifact-fetcher.ts'
export { type ArtifactInstaller, createArtifactInstaller, newestFolderOf } from './store/artifact-installer.ts'
export { EarlyInstalls, type FinishedBuild } from './store/early-installs.ts'
export { ArtifactRepository } from './store/artifact-repository.ts'
export { type ArtifactSource, CHUNK_BYTES_MAX } from './store/artifact-source.ts'
export { ArtifactStore } from './store/artifact-store.ts'
export { inPieces } from './store/in-pieces.ts'
export { firstBytes, storedSegments } from './store/stored-segments.ts'
