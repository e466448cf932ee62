import type { ArtifactFacts } from '../../bundles/index.ts'
import type {
  Deployment,
  DeployPlan,
  DeployRequest,
  ReleaseCommandDecision,
  VariableSet,
} from '../contract/deployment.ts'
import type { ContractOfBundle } from './known-contracts.ts'
import type { DataHistory } from '../plan/data-history.ts'
import type { PlanNode, ServicePlan } from '../plan/index.ts'
import type { DescribedDeployment } from './check-variables.ts'
import type { releaseCommandRemarks } from './release-command.ts'
import type { sharedDataRemarks } from './shared-data.ts'
import type { UseContext } from './use-checks.ts'
import type { GroupCheck, VolumeContext } from './volume-checks.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { PlanReport } from '../model.ts'
import type { TaskEvidence } from '../plan/compatibility/task-verdict.ts'
import type { LostDataAdvice } from '../plan/data-problem.ts'
import type { DeploymentFeature, Remarks } from './deployment-features.ts'
import type { checkClusterSecrets } from './cluster-secrets.ts'
import type { ClusterUseOf } from '../secrets/secret-store.ts'

/** A deploy request, and the state of the cluster that it is checked against. */
export interface PreparationInput {
  request: DeployRequest
  features: readonly DeploymentFeature[]
  advice?: LostDataAdvice
  projectVariables?: VariableSet | undefined
  /** Plans of all deployed services. */
  plans: readonly ServicePlan[]
  /** See `PlanDeploymentInput.isPlaced`. */
  isPlaced?: boolean
  directories: VolumeContext['directories']
  dataHistoryOf: (deployment: Deployment) => DataHistory
  generation: number
  nodes: readonly PlanNode[]
  reports?: ReadonlyMap<NodeId, PlanReport>
  /** Names of all services in the cluster, including services that were not installed with `p2p deploy`. */
  services: ReadonlySet<string>
  /** Metadata of the requested artifact; undefined if it does not exist. */
  artifact: ArtifactFacts | undefined
  /** Metadata of the currently running artifact. */
  artifactBefore: ArtifactFacts | undefined
  manifestOf: UseContext['manifestOf']
  isUnbuilt: NonNullable<UseContext['isUnbuilt']>
  /**
   * The contracts to compare. `before` is set only if a different bundle is currently running. `after` is set only if the bundle or the
   * configuration changes.
   */
  contracts: { before: ContractOfBundle | undefined; after: ContractOfBundle | undefined }
  /** Returns a method's recent callers, as service names, `program:<name>` or `person:<name>`. */
  callersOf: (method: string) => readonly string[]
  taskUse?: TaskEvidence
  /** Returns a secret's latest version, or undefined if it does not exist. */
  secretVersion: (name: string) => number | undefined
  isReserved: (service: string) => boolean
  clusterUseOf: ClusterUseOf
  /** What to say if the service keeps using its present home folder. */
  homeWarnings?: readonly string[]
  by: string
  atMs: number
}

/** The change that a request would make to a service. */
export interface RequestedChange {
  /** The service's current plan. Like `before`, it is undefined for a new service. */
  plan: ServicePlan | undefined
  before: DescribedDeployment | undefined
  next: DescribedDeployment
}

/** The results of the checks that contribute to more than one of a deploy's refusals, warnings and notes. */
export interface Findings {
  /** Where the planner would place the service, with the planner's own refusals and warnings. */
  planned: DeployPlan
  group: GroupCheck
  compatibility: Compatibility
  featureRemarks: readonly Remarks[]
  clusterSecrets: ReturnType<typeof checkClusterSecrets>
  release: ReturnType<typeof releaseCommandRemarks> & { decision: ReleaseCommandDecision | undefined }
  sharedData: ReturnType<typeof sharedDataRemarks>
}

/** What the new version would break. */
export interface Compatibility {
  /** Why the new version cannot use the service's data, if that refuses the deploy. */
  dataRefusal?: string | undefined
  /** The same reason, if the deploy may proceed anyway. */
  dataWarning?: string | undefined
  /** These refuse the deploy. If it is forced, they are warnings instead. */
  breakingChanges: readonly string[]
  abandonsVolumes: boolean
}
