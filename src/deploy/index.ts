export {
  createDeployAgent,
  type DeployAgent,
  type DeployAgentNeeds,
  type DeployAgentOptions,
} from './agent/deploy-agent.ts'
export {
  type ArtifactExchange,
  type ArtifactExchangeNeeds,
  createArtifactExchange,
} from './agent/artifact-exchange.ts'
export type { AgentArtifacts, UnpackedArtifact } from './agent/deployment-spec.ts'
export type { Assignment, AssignmentReport, NodePlan, PlanReport } from './model.ts'
export { Delivery } from './delivery.ts'
export { requireLeader, requireService } from './internal-caller.ts'
export { contextOfNode } from './node-call.ts'
export type { NodeVerifier } from '../base/credentials.ts'
export type { NodeSigner } from '../base/credentials.ts'
export { type ControlRequest, createNodeControl, type NodeControl } from './node-control.ts'
export type { SignedPlan } from './signed-plan.ts'
export {
  type ArtifactRepository,
  type ArtifactRepositoryNeeds,
  createArtifactRepository,
} from './artifacts/artifact-repository.ts'
export type { FetchProgress } from './artifacts/artifact-download.ts'
export type { ArtifactFacts } from './artifacts/artifact-facts.ts'
export {
  type ArtifactFetcher,
  type ArtifactFetcherNeeds,
  type ArtifactFetcherOptions,
  createArtifactFetcher,
} from './artifacts/artifact-fetcher.ts'
export {
  type ArtifactInstaller,
  type ArtifactInstallerNeeds,
  createArtifactInstaller,
  type InstalledArtifact,
} from './artifacts/artifact-installer.ts'
export { type ArtifactSource } from './artifacts/artifact-source.ts'
export { type ArtifactStore, type ArtifactStoreOptions, createArtifactStore } from './artifacts/artifact-store.ts'
export { type BundleFolders, createBundleFolders, type UnpackedBundle } from './bundle/bundle-folders.ts'
export { installationId } from './data/installation.ts'
export { createServiceData, type ServiceData } from './data/service-data.ts'
export { createUpgradeAgent, type UpgradeAgent, type UpgradeAgentNeeds } from './upgrade/upgrade-agent.ts'
export type { UpgradePlan } from './upgrade/prepare-upgrade.ts'
export type { ReleaseControl } from './upgrade/release-control.ts'
export {
  parsePointer,
  type ReleasePointer,
  releaseToStart,
  type ReleaseVersion,
  type StartDecision,
} from './upgrade/release-pointer.ts'
export { packRelease } from './upgrade/pack-release.ts'
export type { BundleFile, BundleManifest, BundleMethod } from './bundle/bundle-manifest.ts'
export { DEVELOPMENT_CONFIG } from './bundle/exclusions.ts'
export { DOCKERFILES } from './bundle/detect/detect-service.ts'
export { type PackedBundle, packBundle, packImage, type PackOptions } from './bundle/pack-bundle.ts'
export { type ImageConfig, parseImageConfig } from './image/bundle-image.ts'
export { imageFailure } from './image/image-failure.ts'
export { healthFields, volumeName } from './image/image-defaults.ts'
export { type ContainerOptions, type LocalImage, packContainer } from './image/pack-container.ts'
export { readBundleManifest } from './bundle/read-bundle.ts'
export type { BundleStatement, SignedBundle } from './bundle/signed-bundle.ts'
export { deploymentsIn } from './model.ts'
