export type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
