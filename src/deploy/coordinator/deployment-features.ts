import type { NodeId } from '../../base/cluster/identity.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import type { Deployment, DeploymentStatus, DeployPlan, DeployRequest } from '../contract/deployment.ts'
import type { AssignmentReport, PlanReport } from '../model.ts'
import type { PlanNode, ServicePlan } from '../plan/index.ts'
import type { ServiceDataState } from './data-directories.ts'
import type { PlacementStatus } from './reconciler.ts'

/** What a feature adds to the checks, the deploy and the status of each service. The features are asked in the order of their list. */
export interface DeploymentFeature {
  /** Whether a bundle runs a database server, which gets no project variables. */
  isDatabase?(artifact: ArtifactFacts): boolean
  /** Says why the new version cannot use the service's data. That refuses the deploy, unless it is forced or the service is stopped. */
  dataProblem?(change: DeploymentChange): string | undefined
  /** @param isDataRefused whether a `dataProblem` refuses the deploy already */
  check?(change: DeploymentChange, isDataRefused: boolean): Remarks
  /** Says what the feature will do with a deploy that has no refusals. */
  notes?(deploy: AcceptedDeploy): string[]
  /** Runs just before the deployment is stored. */
  beforeDeploy?(deploy: AcceptedDeploy): Promise<void>
  status?(service: ObservedService): StatusPart
}

/** A requested deployment, and the cluster as it is before. */
export interface DeploymentChange extends ServiceDataState {
  deployment: Deployment
  /** Where it would run. */
  placed: DeployPlan['nodes']
  artifact: ArtifactFacts | undefined
  artifactBefore: ArtifactFacts | undefined
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  reports?: ReadonlyMap<NodeId, PlanReport>
}

/** What a feature has to say about a requested deployment. */
export interface Remarks {
  /** What is wrong with the request itself. */
  invalid?: readonly string[]
  refusals?: DeployPlan['refusals']
  confirmations?: DeployPlan['confirmations']
  warnings?: readonly string[]
  notes?: readonly string[]
}

interface AcceptedDeploy {
  request: DeployRequest
  deployment: Deployment
  preview: DeployPlan
}

export interface ObservedService {
  plan: ServicePlan
  artifact?: ArtifactFacts | undefined
  placement: PlacementStatus
  /** Reports from the online nodes. */
  reports: ReadonlyMap<NodeId, PlanReport>
  reportOf: (nodeId: NodeId) => AssignmentReport | undefined
  isOnline: (nodeId: NodeId) => boolean
  /** See `LostDataAdvice.bestSourceText`. */
  bestSourceText: () => string | undefined
}

export interface StatusPart {
  fields?: Partial<DeploymentStatus>
  /** Replaces the planner's account of why the service is not placed. */
  placement?: PlacementStatus
  /** Why the service cannot use its data. */
  outages?: readonly string[]
}
