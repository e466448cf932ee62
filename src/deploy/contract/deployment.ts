import type { FailureCause } from '../../base/services/failure-cause.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeFeature } from '../../base/cluster/member.ts'
import type { UsedDatabases } from '../../base/services/used-database.ts'
import type { Uses } from '../../base/services/uses.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import type * as schemas from './deployment-schemas.ts'
import type { DeployRights } from './rights.ts'
import type { OutsideData } from './outside-data.ts'

/* The types are inferred from the schemas, which document their fields. This file does not load zod, so that commands start quickly. */

/** Formats a version for display. */
export function versionText(version: string): string {
  return version === UNVERSIONED ? '–' : version
}

/** Formats a service name with its version, if any: `shop 1.4.0`. */
export function withVersion(service: string, version: string): string {
  return version === UNVERSIONED ? service : `${service} ${version}`
}

/** Time limit of a release command, unless the deployment sets `releaseTimeoutMs`. */
export const RELEASE_COMMAND_TIMEOUT_MS = 10 * 60_000

/** The desired state of one service, as requested by a user. Each service has one deployment, and every change creates a new generation. */
export interface Deployment extends Omit<Internal<typeof schemas.DEPLOYMENT>, 'envNames'> {
  // The API does not show these fields.
  /**
   * The last generation that required new processes, because it changed the artifact, configuration, variables, secrets or permissions, or
   * requested a restart. Changing only the count or placement restarts nothing. The service runner receives it as `ServiceSpec.generation`.
   */
  processGeneration: number
  /** The version of each secret, keyed by the secret's name in the cluster. Recorded so that a rollback can also restore the values. */
  secretVersions?: Readonly<Record<string, number>>
  /** The first bundle of this code, if other variables or settings have needed another since. */
  code?: string | undefined
  /** The variables that it gets from its project. */
  inherited?: VariableSet | undefined
  /** The uses that were set by requests. They are kept when the bundle changes. */
  usesOverrides?: Uses
  /** The targets of `uses` that its processes reach as databases, instead of as plain ports. */
  usedDatabases?: UsedDatabases
  /** Fixed ports from the manifest. Only one instance per node can listen on each port. */
  ports?: readonly number[]
  /** Set for a container in a project's network: the project's name. Such a network does not span nodes. */
  network?: string
  /** Set for a container in a project's network whose manifest alone lists its volumes. */
  hasUnnamedVolumes?: true
  /** Set for a service of a project whose manifest uses its data directory. */
  usesDataDirectory?: true
  /** Set for a service of a preview: the preview's services. */
  callsOnly?: readonly string[]
  /** Its processes get P2P_PRODUCTION_DEFAULTS=1, unless the service sets that variable, and a program can write to its folder. */
  hasProductionDefaults?: true
  /** The value of `NODE_ENV` for its processes, unless the service sets one. */
  nodeEnv?: 'production'
  /** Lets a backup stop the service briefly, if it finds a database among the service's files. */
  stopsForBackups?: true
  /** Only for a preview: the most instances that it may have, and the memory limit of each. */
  previewLimits?: { instances: number; memoryMb: number }
  /** The limits that its project had when its processes started. No single instance may exceed them. */
  projectLimits?: { memoryMb?: number | undefined; cpus?: number | undefined }
  /** What a node must provide to run it. A leader of 3.20 stores further words here, which mean nothing any more. */
  requires?: readonly Requirement[]
}

/** Something that a deployment needs from its node. It follows from the bundle and the settings, so it never counts as a change. */
export type Requirement =
  /** A container engine. See `isContainer`. */
  | 'containers'
  /** The output of a build, which runs as a program. See `isBuiltProgram`. */
  | 'builds'
  /** Python 3.9 or later. */
  | 'pythonServices'
  /** pip, for a Python service whose packages no build has installed. */
  | 'pip'
  /** Tunnels to the services that it uses. */
  | 'uses'
  | Extract<NodeFeature, 'closedPorts' | 'secretVariables'>

/** Environment variables: plain values, and the names of the secrets that hold the others. */
export type VariableSet = Record<'env' | 'secrets', Readonly<Record<string, string>>>

/** Returns the names in the cluster of all the secrets that a deployment gets. */
export function secretNamesOf({ secrets, inherited }: Pick<Deployment, 'secrets' | 'inherited'>): string[] {
  return [...new Set([...Object.values(secrets), ...Object.values(inherited?.secrets ?? {})])]
}

export type UpdateStrategy = Deployment['update']
export type PlacementRule = Deployment['placement']
export type JobRule = NonNullable<Deployment['job']>

/** A deployment as viewers may see it: with the names of its environment variables instead of their values. */
export type VisibleDeployment = Omit<Deployment, 'env' | 'inherited'> & { envNames?: readonly string[] }

export function visibleDeployment({ env, inherited: _inherited, ...rest }: Deployment): VisibleDeployment {
  return env ? { ...rest, envNames: Object.keys(env).sort() } : rest
}

/** Request to deploy. Omitted fields keep their value, or get the default for a new service. */
export interface DeployRequest extends Internal<typeof schemas.DEPLOY_REQUEST> {
  service: string
  /** Defaults to `operator`. */
  rights?: DeployRights
  /** Set for a service of a preview: the original project, and the preview's services. */
  preview?: { project: string; services: readonly string[]; limits?: Deployment['previewLimits'] }
  /** Set for a push, whose version may be older: the messages of the refusals that a user has approved. */
  approved?: readonly string[]
  /** The recent calls to it that end with the same change of its project. */
  endingCalls?: readonly { caller: string; method: string }[] | undefined
  /** The services that get other code in the same change, and finish their rollouts before this one begins. */
  changedBefore?: readonly string[] | undefined
  /** Takes the place of the variables that its project has stored. */
  projectVariables?: VariableSet
  /** Runs the release command even if nothing has changed. */
  repeatsRelease?: boolean
  /** What the plan of its project has decided about the release command. */
  plannedRelease?: ReleaseCommandDecision
  /** Set if the bundle holds code that was deployed before, and the user has not asked to deploy that code. */
  code?: string | undefined
  /** Whether omitted fields get their defaults instead of keeping their values. */
  isComplete?: boolean
  /** Set if the deploy of a project has checked which volumes take the place of others. */
  isProjectStep?: boolean
  /** Set if the project's file decides the service's backups. */
  skipsDefaultBackups?: boolean
  /** Set if it decides those of another service with the same volumes. */
  skipsVolumeBackups?: boolean
  /** Set in the first deploy of a project, whose earlier steps may have created the directory of its volumes. */
  isNewProject?: boolean
  /** Stores the new version without starting it, because its data has to be restored first. */
  staysStopped?: boolean
  /** The node on which the service's new volumes have already been filled. */
  dataNode?: NodeId
  /** Set if the request returns to an earlier revision of a project. Its version may then be older, and its release command does not run. */
  rollback?: { secretVersions: Readonly<Record<string, number>>; isStopped: boolean }
}

/** Whether a change runs a service's release command, and why. Only a `repeat` finds nothing new to do. */
export type ReleaseCommandDecision =
  { runs: true; reason: 'new-code' | 'requested' | 'repeat' } | { runs: false; reason: 'rollback' | 'other-data' }

export type Hold = NonNullable<DeploymentStatus['hold']>

export type DeployPlan = Internal<typeof schemas.DEPLOY_PLAN>

export type RolloutStatus = Internal<typeof schemas.ROLLOUT>
export type RolloutState = RolloutStatus['state']
export type RolloutNodeState = RolloutStatus['nodes'][number]['state']
/** Progress of one run of a release command. */
export type ReleaseCommandProgress = Omit<NonNullable<RolloutStatus['release']>, 'nodeId'>

/** Status of a P2P Core upgrade. */
export interface UpgradeStatus {
  /** Sequence number of the upgrade on this coordinator, starting at 1. */
  number: number
  version: string
  /** Set if the upgrade also chooses the Node.js: its version, or `installed`. */
  nodejs?: string | undefined
  /** Oldest version that any node ran before the upgrade. */
  fromVersion: string
  nodes: { nodeId: NodeId; state: RolloutNodeState; reason?: string }[]
  state: 'running' | 'succeeded' | 'failed'
  reason?: string
  by: string
}

/** Names what an upgrade installs, such as `3.20.0 on Node.js 26.15.1`. */
export function upgradeTarget({ version, nodejs }: Pick<UpgradeStatus, 'version' | 'nodejs'>): string {
  if (nodejs === undefined) return version
  return `${version} on ${nodejs === 'installed' ? 'the installed Node.js' : `Node.js ${nodejs}`}`
}

export interface HistoryEntry extends Internal<typeof schemas.HISTORY_ENTRY> {
  deployment: Deployment
}

export interface DeploymentStatus extends Internal<typeof schemas.DEPLOYMENT_STATUS> {
  deployment: VisibleDeployment
  /** The service's uses that cannot be reached. The API shows them only as part of `problems`. */
  unreachableUses?: string[]
  /** An offline node whose singleton lease never expires, and keeps this service's group from starting elsewhere. Not part of the API. */
  leasedTo?: NodeId
  /** What its instances have written outside their volumes. The API shows it as a problem. */
  outsideData?: OutsideData[]
  /** The code for the first of `problems`. Not part of the API. */
  cause?: FailureCause
}

export type MoveRequest = Internal<typeof schemas.MOVE_REQUEST>
/** An in-progress move of a service and its data to another node. */
export interface DataMove extends Omit<NonNullable<DeploymentStatus['move']>, 'copiedBytes' | 'phase' | 'reason'> {
  /** Data directories that move with the service, because they hold its volumes and have no service of their own. Included in `sizeBytes`. */
  carries?: readonly { directory: string; sizeBytes: number }[]
}
export type MoveResult = NonNullable<DeploymentStatus['lastMove']>
export type DataProblem = NonNullable<NonNullable<DeploymentStatus['data']>['problem']>
export type JobExit = Pick<NonNullable<DeploymentStatus['job']>['runs'][number], 'exit' | 'exitCode'>

const FORCEABLE: ReadonlySet<string> = new Set(['VERSION_BACKWARDS', 'INCOMPATIBLE', 'NO_PLACE', 'P2P_DEPLOY_BUSY'])

/** Whether `force` overrides this reason to refuse a deployment. */
export function isForceable({ code }: { code: string }): boolean {
  return FORCEABLE.has(code)
}
