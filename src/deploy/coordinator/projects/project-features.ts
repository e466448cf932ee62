import type { DeployPlan, DeployRequest } from '../../contract/deployment.ts'
import type { ProjectPlan, ProjectRequest } from '../../contract/project.ts'
import type { ServicePlan } from '../../plan/index.ts'
import type { AssumedState } from '../deployment-preview.ts'
import type { StepAction, PlannedStep, StoredOperation } from '../operations/operation.ts'
import type { Revision } from './project-store.ts'

/** What a feature adds to the deploys of projects. The features are asked in the order of their list, which is also that of their steps. */
export interface ProjectFeature {
  /** Begins the feature's part of one plan. Planning has no side effects. */
  plan(request: ProjectRequest): ProjectPlanner
  /** Puts what its steps have produced so far into their revision. */
  withResults?(operation: StoredOperation, revision: Revision): Revision
  /** Its steps that do not decide whether the revision has succeeded. */
  optionalSteps?: readonly StepAction['action'][]
}

export interface ProjectPlanner {
  /** Is called for each service, before its preview. */
  prepare?(wanted: ProjectRequest['services'][number], own: DeployRequest, assumed: AssumedState): Promise<ServicePart>
  revise?(preview: DeployPlan): DeployPlan
  /** @param plans the project's services, as they would be after the deploy */
  finish(plans: readonly ServicePlan[]): ProjectPart
}

export interface ServicePart {
  /** Takes the place of the request's bundle. */
  artifact?: string | undefined
  /** Set if a step has yet to produce the bundle. */
  isPending?: boolean
  refusals?: DeployPlan['refusals']
  notes?: readonly string[]
}

export interface ProjectPart {
  /** These run one after another, and nothing else happens unless all of them succeed. */
  first?: readonly PlannedStep[]
  /** These run whatever the result, even if the deploy changes nothing else. */
  last?: readonly LastStep[]
  /** Bundles that its steps read, which every coordinator must have. */
  inputs?: readonly string[]
  warnings?: readonly string[]
  refusals?: DeployPlan['refusals']
  plan?: Partial<ProjectPlan>
  revision?: Partial<Revision>
}

export interface LastStep {
  step: PlannedStep
  /** The services whose rollouts must end first. */
  waitsFor: readonly string[]
}

export function withResults(
  features: readonly ProjectFeature[],
  operation: StoredOperation,
  revision: Revision,
): Revision {
  return features.reduce((result, feature) => feature.withResults?.(operation, result) ?? result, revision)
}
