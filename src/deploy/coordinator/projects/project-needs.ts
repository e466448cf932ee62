import type { ArtifactFacts } from '../../../bundles/index.ts'
import type { HostRouter } from '../../contract/host-steps.ts'
import type { DeploymentPreviewNeeds } from '../deployment-preview.ts'
import type { OperationRunner } from '../operations/operation-runner.ts'
import type { Reconciler } from '../reconciler.ts'
import type { ScopePlanningNeeds } from '../scopes/plan-scope.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import type { StoredVariableNeeds } from '../variables/stored-variables.ts'
import type { ProjectFeature } from './project-features.ts'
import type { DataNeeds } from './replaced-data.ts'

export interface ProjectNeeds
  extends DataNeeds,
    Pick<DeploymentPreviewNeeds, 'clock' | 'secrets' | 'limitChecks' | 'callers'>,
    Omit<ScopePlanningNeeds, 'records'> {
  orchestrator: StoredOrchestrator
  features: readonly ProjectFeature[]
  operations: OperationRunner
  reports: Reconciler['reports']
  router: () => HostRouter
  originalOf: StoredVariableNeeds['originalOf']
  isDatabase: (artifact: ArtifactFacts) => boolean
}
