export { createDeployCoordinator, type DeployCoordinator } from './deploy-coordinator.ts'
export type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
export { createUpgradeCoordinator, type UpgradeCoordinator } from '../upgrade/upgrade-coordinator.ts'
export { watchUpgrades } from '../upgrade/watch-upgrades.ts'
