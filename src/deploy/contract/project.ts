import { DeployError } from '../../base/errors.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { DeployRequest, MoveRequest } from './deployment.ts'
import type { ComparisonRow } from './comparison.ts'
import type { SecretValue } from './secrets.ts'
import type { HostSteps } from './host-steps.ts'
import type { OperationStatus } from './operation.ts'
import type * as schemas from './project-schemas.ts'
import type { RevisionBuild } from '../../builds/contract/build.ts'
import type { RehearsedHost } from '../../pushes/contract/rehearsals.ts'
import type { DeployRights } from './rights.ts'
import type { ProjectAccess } from './project-access.ts'
import type { ProjectLimits } from './project-limits.ts'
import type { ProjectVariables, StoredVariable } from './project-variables.ts'
import type { ProjectTrials } from './trial.ts'
import type { UndoActor } from './undo-verdict.ts'

export type ProjectPlan = Internal<typeof schemas.PROJECT_PLAN>
export type ProjectStatus = Internal<typeof schemas.PROJECT>
export type ProjectDeploy = NonNullable<ProjectStatus['deploy']>

export type RevisionStatus = Internal<typeof schemas.REVISION>
export type RevisionKind = NonNullable<RevisionStatus['kind']>
export type ServiceDefinitions = Internal<typeof schemas.PROJECT_DEFINITIONS>['definitions']

export type RehearsalStart = Internal<typeof schemas.REHEARSAL_START>

type SentRequest = Internal<typeof schemas.PROJECT_REQUEST>

/** One service of a request. Requests that the coordinator makes itself can set more than a client can. */
export type RequestedService = Omit<SentRequest['services'][number], 'request'> & {
  request: Omit<DeployRequest, 'service'>
  /** Builds it again, even if an earlier build had the same source. */
  isFresh?: boolean
}

/** Gives one service newer builds of its images or its runtime. */
export interface ServiceUpdate {
  service: string
  /** The bundle that it runs. */
  from: string
  /** The bundle with the new image, or the source to build again. */
  to: string
  /** What gets newer, for the plan. */
  changes: readonly { subject: string; current: string; after: string }[]
}

export interface UpdateChoice extends Pick<ProjectRequest, 'project' | 'rights' | 'isAgent' | 'isIntended'> {
  updates: readonly ServiceUpdate[]
}

/** Asks for the next state of a project. */
export interface ProjectRequest extends Omit<SentRequest, 'services'> {
  services: readonly RequestedService[]
  project: string
  rights: DeployRights
  /** Defaults to `deploy`. */
  kind?: RevisionKind
  /** The revision whose change it reverses. */
  undoes?: number
  /** Set for a rollback or an undo, whose plan asks the verdict for this actor. */
  actor?: UndoActor
  /** What `Previews.confine` has found out about a preview's request. */
  confinement?: Pick<ProjectPlan, 'warnings' | 'refusals'> & {
    sharedSecrets: readonly string[]
    limits: { instances: number; memoryMb: number }
    /** Set for a rehearsal, whose services get no hosts. */
    rehearsedHosts?: readonly RehearsedHost[]
  }
  /** Set for the rehearsal of a deploy that its sender may make. It shares production's build caches. */
  precedesDeploy?: boolean
  /** Set for a preview whose sender may also deploy the project itself. */
  isFromDeployer?: boolean
  /** The agent whose proposal a user has approved. */
  proposedBy?: string
  /** Set if an agent sent the request. */
  isAgent?: boolean
  /** Refuses the deploy unless this is still the project's latest revision. */
  afterRevision?: number
  /** Set for a push or a proposal: what users have approved. */
  push?: { approved: readonly { service: string; message: string }[]; setsBackups: boolean }
  /** All the project's variables afterwards, if they change. */
  variables?: readonly StoredVariable[]
  /** The new values of secrets that belong to the project rather than to its file. */
  secretValues?: readonly SecretValue[]
  /** Set for the kind `update`. */
  updates?: readonly ServiceUpdate[]
  /** Set if the request was made from an earlier revision. */
  rollback?: {
    to: number
    /** The secrets whose values that revision's request contained. */
    ownSecrets: readonly string[]
    services: Readonly<Record<string, NonNullable<DeployRequest['rollback']>>>
  }
}

export interface RollbackChoice extends Pick<ProjectRequest, 'project' | 'rights' | 'force' | 'isAgent'> {
  actor: UndoActor
  /** By default, the last successful revision before what is running. */
  revision?: number | undefined
}

/** Deploys applications that consist of several services; coordinators only. */
export interface Projects {
  readonly variables: ProjectVariables
  readonly limits: ProjectLimits
  readonly access: ProjectAccess
  readonly trials: ProjectTrials
  list(): ProjectStatus[]
  /** Returns undefined if there is no such project. */
  get(project: string): ProjectStatus | undefined
  /** Returns its services, including those that its next deploy will adopt because 3.0 or 3.1 deployed them from its Compose file. */
  servicesOf(project: string): string[]
  /** Returns the project, if any, of every service. Includes those that a project has yet to start, or was the last to run. */
  owners(): ReadonlyMap<string, string | undefined>
  /** Returns how the bundles of its latest deploy were made. They may contain variables. */
  definitions(project: string): ServiceDefinitions
  rehearsalStart(project: string): RehearsalStart
  /** Returns the hosts whose sticky sessions its deploys turned on. */
  stickyHosts(project: string): readonly string[]
  /** Returns the hosts that its deploys have made strip their prefix. */
  strippingHosts(project: string): readonly string[]
  /** Newest first. */
  revisions(project: string): RevisionStatus[]
  /** @throws {DeployError} P2P_DEPLOY_NO_EARLIER if there is no such revision */
  builds(project: string, revision: number): RevisionBuild[]
  /** Returns the source bundles of the builds that run, and then those of the latest revision's builds. */
  sources(project: string): { service: string; source: string }[]
  /** Returns the source from which a node has built a bundle, if it can be built again. */
  sourceOf(project: string, bundle: string): string | undefined
  /** @throws {DeployError} P2P_DEPLOY_STALE_PROPOSAL if one of the services has got another bundle */
  updateRequest(choice: UpdateChoice): ProjectRequest
  /** Returns the request that deploys an earlier revision. @throws {DeployError} P2P_DEPLOY_NO_EARLIER, P2P_DEPLOY_BUSY */
  rollbackRequest(choice: RollbackChoice): ProjectRequest
  /**
   * Returns the request that reverses one revision's change: a rollback for code, and otherwise the previous values.
   * @throws {DeployError} P2P_DEPLOY_NO_EARLIER if nothing came before it, or a later change has replaced it
   */
  undoRequest(choice: RollbackChoice & { revision: number }): ProjectRequest
  /** Returns the request that runs the release commands that the data lacks, or all of them. */
  releaseCommandRequest(choice: Pick<RollbackChoice, 'project' | 'rights'> & { isForAll: boolean }): ProjectRequest
  /** Says what routing a host to one of its services would change, or without a service, removing the host. */
  compareHost(project: string, host: string, service: string | undefined): ComparisonRow[]
  /**
   * Plans each service as if the secrets were set and the services before it were deployed. Changes nothing.
   * @param options.isShown false if nobody reads the warnings, which may then rest on the nodes' last reports
   */
  plan(request: ProjectRequest, options?: { isShown?: boolean }): Promise<ProjectPlan>
  /**
   * Starts the deploy. The status has its operation, unless nothing has to change.
   * @throws {DeployError} P2P_DEPLOY_REFUSED with the plan's refusals; P2P_DEPLOY_BUSY
   */
  deploy(request: ProjectRequest, hosts: HostSteps, by: string): Promise<ProjectStatus>
  /** This method and those below throw P2P_DEPLOY_BUSY while another operation works on the project. */
  control(project: string, kind: 'stop' | 'start' | 'restart', by: string): Promise<OperationStatus>
  /** Checks the moves of all groups before the first begins. If one then fails, the earlier ones move back. */
  move(project: string, request: MoveRequest, by: string): Promise<OperationStatus>
  /** Removes the services and hosts. Volumes and secrets are kept. @throws {DeployError} P2P_DEPLOY_REFUSED if another service needs one */
  remove(project: string, by: string): Promise<OperationStatus>
}

/** Whether a change leaves the project's file as it is, and with it the list of services, hosts and backups. */
export function keepsFile({ kind }: Pick<ProjectRequest, 'kind'>): boolean {
  return kind === 'variables' || kind === 'secrets' || kind === 'service' || kind === 'release' || kind === 'update'
}

/** Whether a change is a version of the project, which a rollback returns to or takes back. */
export function isVersion({ kind }: Pick<ProjectRequest, 'kind'>): boolean {
  return kind === 'update' || !keepsFile({ kind })
}

/** @throws {DeployError} if the plan has refusals */
export function requireAccepted({ project, services, refusals: own }: ProjectPlan, action = 'deployed'): void {
  const refusals = [
    ...own,
    ...services.flatMap(({ service, refusals: found }) =>
      found.map((each) => ({ ...each, message: `${service}: ${each.message}` })),
    ),
  ]
  if (refusals.length === 0) return
  const code = refusals.every((refusal) => refusal.code === 'P2P_DEPLOY_BUSY')
    ? 'P2P_DEPLOY_BUSY'
    : 'P2P_DEPLOY_REFUSED'
  throw new DeployError(
    code,
    `Project ${project} was not ${action}: ${refusals.map(({ message }) => message).join('; ')}`,
    { project, refusals },
  )
}
