import type { NodeId } from '../../base/identity.ts'
import type { StrayCopy } from '../../base/stray-copy.ts'
import type { NodeFeature } from '../../base/member.ts'
import type { Uses } from '../../base/uses.ts'

/** SHA-256 of a bundle's bytes, lower-case hex. It identifies the artifact everywhere. */
export type ArtifactDigest = string

/** Placeholder version for unversioned content, such as a static site. Each deployment may have different contents under this version. */
export const UNVERSIONED = '0.0.0'

/** Formats a version for display. */
export function versionText(version: string): string {
  return version === UNVERSIONED ? '–' : version
}

/** Formats a service name with its version, if any: `shop 1.4.0`. */
export function withVersion(service: string, version: string): string {
  return version === UNVERSIONED ? service : `${service} ${version}`
}

/** How a new version replaces the old one. */
export type UpdateStrategy =
  /** Updates `batch` nodes at a time, waiting for each batch to become healthy. */
  | { kind: 'rolling'; batch: number }
  /** Updates `nodes` first, watches them for `watchMs`, then continues as a rolling update. */
  | { kind: 'canary'; nodes: number; watchMs: number; batch: number }
  | { kind: 'all-at-once' }

/** Controls where instances may run and how they are spread. */
export interface PlacementRule {
  /** Labels and values that a node must have. Every node has the labels `role` and `node`. */
  labels: Readonly<Record<string, string>>
  /** A label, such as `rack`. Instances are spread across the values of this label first, and then across nodes. */
  spreadBy?: string
  /** Maximum number of instances on one node. */
  perNodeMax?: number
}

export type JobRule =
  /** Runs until it has succeeded once on every selected node or has exhausted its retries. */
  | { kind: 'once'; retries: number }
  /** Runs on a cron schedule (five or six fields, parsed by croner) in an IANA time zone. Runs never overlap. */
  | { kind: 'cron'; schedule: string; timeZone: string; retries: number }

/** A shell command that runs once per deploy, before any new instance starts. */
export interface ReleaseCommand {
  command: string
  /** Set if the command comes from the manifest, so that the next bundle replaces it. */
  isFromManifest?: true
}

/** Time limit of a release command, unless the deployment sets `releaseTimeoutMs`. */
export const RELEASE_TIMEOUT_MS = 10 * 60_000

/** In state `waiting`, no node has been chosen yet or the node is still fetching the bundle. */
export const RELEASE_STATES = ['waiting', 'running', 'succeeded', 'failed'] as const

/** Progress of one run of a release command. */
export interface ReleaseProgress {
  state: (typeof RELEASE_STATES)[number]
  /** Why the run failed or has not started. */
  reason?: string
  /** The last lines of the output, and the number of lines printed in total. */
  output?: { lines: readonly string[]; total: number }
}

/** Additional permissions. By default, a service may only compute, read its own directory and write to its data directory. */
export interface Permissions {
  /** Whether the service may open network connections and listen on ports. */
  net: boolean
  /** Whether the service may start programs. */
  childProcess: boolean
  /** Whether the service may make calls on behalf of a user. Defaults to false. */
  subject?: boolean | undefined
  /** Absolute paths that the service may read in addition to its own directory. Directories are recursive. */
  read: readonly string[]
  /** Absolute paths that the service may write. Directories are recursive. */
  write: readonly string[]
}

/** The desired state of one service, as requested by a user. Each service has one deployment, and every change creates a new generation. */
export interface Deployment {
  service: string
  /** Sequence number of the change, starting at 1 for each service. */
  generation: number
  /**
   * The last generation that required new processes, because it changed the artifact, configuration, variables, secrets or permissions, or
   * requested a restart. Changing only the count or placement restarts nothing. The service runner receives it as `ServiceSpec.generation`.
   */
  processGeneration: number
  artifact: ArtifactDigest
  version: string
  /** Total number of instances, or one on every eligible node. */
  count: number | 'every'
  placement: PlacementRule
  update: UpdateStrategy
  /** How long a new version must stay healthy to be considered successful. Defaults to 5 seconds. */
  healthyMs: number
  /** The rollout fails if a new version is not healthy within this time. Defaults to 30 seconds. */
  deadlineMs: number
  config: Readonly<Record<string, unknown>>
  /** Environment variables that override those in the manifest. Only operators may read the values. */
  env?: Readonly<Record<string, string>>
  /** Maps the name that the service uses for each secret to the name of that secret in the cluster. */
  secrets: Readonly<Record<string, string>>
  /** The version of each secret, keyed by the secret's name in the cluster. Recorded so that a rollback can also restore the values. */
  secretVersions?: Readonly<Record<string, number>>
  /** The ports of other services that this service may reach: those in the manifest, overridden by `usesOverrides`. */
  uses?: Uses
  /** The uses that were set by requests. They are kept when the bundle changes. */
  usesOverrides?: Uses
  granted: Permissions
  /** Services that must be running on some node before this service starts. If `healthy` is set, the dependency must also be healthy. */
  dependsOn: readonly { service: string; healthy: boolean }[]
  /** Memory (in megabytes) and CPU cores reserved on a node; 0 for none. */
  reserve: { memoryMb: number; cpus: number }
  /** Fixed ports from the manifest. Only one instance per node can listen on each port. */
  ports?: readonly number[]
  release?: ReleaseCommand
  releaseTimeoutMs?: number
  /** Features that a node's release must support to run this deployment. */
  requires?: readonly NodeFeature[]
  /** Set if the manifest has `"singleton": true`. */
  isSingleton?: true
  job?: JobRule
  isStopped: boolean
  /** The user, time (Unix ms) and command that created this generation. */
  by: string
  atMs: number
  reason: string
}

/** A deployment as viewers may see it: with the names of its environment variables instead of their values. */
export type VisibleDeployment = Omit<Deployment, 'env'> & { envNames?: readonly string[] }

export function visibleDeployment({ env, ...rest }: Deployment): VisibleDeployment {
  return env ? { ...rest, envNames: Object.keys(env).sort() } : rest
}

/** A human-readable exit reason for a job run, and the program's exit code unless it was killed by a signal. */
export interface JobExit {
  exit?: string
  exitCode?: number
}

/** Request to deploy. Omitted fields keep their value, or get the default for a new service. */
export interface DeployRequest {
  service: string
  artifact?: ArtifactDigest
  count?: number | 'every'
  placement?: PlacementRule
  update?: UpdateStrategy
  healthyMs?: number
  deadlineMs?: number
  config?: Record<string, unknown>
  /** Variables to set, or to remove if null. Other variables are kept, and the same applies to `secrets`. */
  env?: Record<string, string | null>
  secrets?: Record<string, string | null>
  /** Uses to set, or to remove if null. */
  uses?: Record<string, string | null>
  granted?: Permissions
  dependsOn?: { service: string; healthy: boolean }[]
  reserve?: { memoryMb: number; cpus: number }
  /** The release command, which overrides the one in the manifest. null removes it. */
  release?: string | null
  releaseTimeoutMs?: number
  /** null turns a job into a long-running service. */
  job?: JobRule | null
  /** Deploys even if the version is older, or if it removes or incompatibly changes a method that is still being called. */
  force?: boolean
  /** Set if the caller may deploy only these services. Such a caller cannot give a service access to anything else. */
  limitedTo?: readonly string[]
  reason?: string
}

/** A preview of a deployment, like a diff. Computing it has no side effects. */
export interface DeployPlan {
  service: string
  fromVersion: string | undefined
  toVersion: string
  /** Changed fields, with abbreviated values. */
  changes: { path: string; from: string | undefined; to: string | undefined }[]
  /** Number of instances on each node before and after the deployment. */
  nodes: { nodeId: NodeId; from: number; to: number; replaces: boolean }[]
  /** Methods that would be removed or change incompatibly, with their callers. */
  incompatible: { method: string; what: string; callers: string[] }[]
  /** Reasons why the deployment would be rejected; empty if it would be accepted. `key` identifies an invalid value in `config`. */
  refusals: { code: string; message: string; key?: string; grant?: string[] }[]
  /** Warnings for the user. */
  warnings: string[]
  /** Settings that stay in effect although the request does not mention them. */
  notes?: string[]
}

export const ROLLOUT_STATES = ['running', 'succeeded', 'rolled-back', 'failed', 'superseded'] as const
export type RolloutState = (typeof ROLLOUT_STATES)[number]

export const ROLLOUT_NODE_STATES = [
  'waiting',
  'fetching',
  'starting',
  'watching',
  'done',
  'failed',
  'returned',
] as const
export type RolloutNodeState = (typeof ROLLOUT_NODE_STATES)[number]

/** Status of one service's rollout. */
export interface RolloutStatus {
  service: string
  generation: number
  fromVersion: string | undefined
  toVersion: string
  state: RolloutState
  /** Human-readable explanation: what failed, on which node, and how to fix it. */
  reason: string | undefined
  /** Set if the rollout begins with a release command. */
  release?: ReleaseProgress & { nodeId?: NodeId }
  /** Number of healthy instances of the new generation. */
  done: number
  wanted: number
  nodes: {
    nodeId: NodeId
    state: RolloutNodeState
    reason?: string
  }[]
  startedAtMs: number
  endedAtMs: number | undefined
}

/** Status of a P2P Core upgrade. */
export interface UpgradeStatus {
  /** Sequence number of the upgrade on this coordinator, starting at 1. */
  number: number
  version: string
  /** Oldest version that any node ran before the upgrade. */
  fromVersion: string
  nodes: { nodeId: NodeId; state: RolloutNodeState; reason?: string }[]
  state: 'running' | 'succeeded' | 'failed'
  reason?: string
  by: string
}

export interface HistoryEntry {
  deployment: Deployment
  state: RolloutState
  reason: string | undefined
  endedAtMs: number | undefined
}

/** An in-progress move of a service and its data to another node. */
export interface DataMove {
  id: string
  from: NodeId
  to: NodeId
  /**
   * In state `copying`, the service is stopped while the target node fetches its files. In state `over`, the service runs on the target node
   * and the source node removes the old copy. In state `cancelled`, the service runs on the source node again.
   */
  state: 'copying' | 'over' | 'cancelled'
  /** Size of the data when the move began. */
  sizeBytes: number
}

/** The result of a service's last move. */
export interface MoveResult extends Pick<DataMove, 'id' | 'from' | 'to'> {
  /** Why the move was rolled back; absent if the move succeeded. */
  failure?: string
  /** Files that were not copied or remain on the old node. */
  notes?: string[]
}

/** The phases of a move. During `preparing`, the service has not been stopped yet. `starting` begins once all data has arrived. */
export const MOVE_PHASES = ['preparing', 'copying', 'starting'] as const

export interface MoveRequest {
  to: NodeId
  /** The source node. Required only if the service has data on several nodes. */
  from?: NodeId
  /** Starts with no data, leaving any existing data behind. */
  withoutData?: boolean
  /** Allows the move even if the target holds more data of the service than the source. */
  replaceData?: boolean
}

/** Describes a service that should not run on its current node but cannot leave, because its data is there. */
export interface DataProblem {
  nodeId: NodeId
  /** Human-readable description of the problem, and the command that fixes it. */
  text: string
  remedy: string
}

export interface DeploymentStatus {
  deployment: VisibleDeployment
  /** Number of healthy, running and desired instances across all nodes. */
  healthy: number
  running: number
  wanted: number
  instances: {
    nodeId: NodeId
    id: string
    version: string
    generation: number
    state: string
    health: string
    restarts: number
    reason?: string
    /** Ports that a program listens on, keyed by their names in its manifest. */
    ports?: Readonly<Record<string, number>>
  }[]
  rollout: RolloutStatus | undefined
  /** Human-readable reasons why instances are missing or running on the wrong nodes. */
  problems: string[]
  /** The service's uses that cannot be reached. They are also listed in `problems`. */
  unreachableUses?: string[]
  /** Nodes that hold persistent data. The service is pinned to them. */
  data?: {
    nodeIds: NodeId[]
    /** The subset of `nodeIds` that were reinstalled and lost the data. */
    lostOn?: NodeId[]
    problem?: DataProblem
  }
  /** Drained nodes on which the service has to stay; see `problems` for the reason. */
  stays?: NodeId[]
  /** Set while the service is moving with its data. `reason` explains why the move is stalled. */
  move?: DataMove & { copiedBytes: number; phase?: (typeof MOVE_PHASES)[number]; reason?: string }
  lastMove?: MoveResult
  strays?: StrayCopy[]
  /** Online nodes that hold a second set of the service's data, which the service does not use. */
  unusedDataOn?: NodeId[]
  /** Only in the result of a move: what happens to data that the target already holds. */
  warnings?: string[]
  /** Why a singleton cannot start yet. Also listed in `problems`. */
  leaseProblem?: string
  /** Nodes where a `p2p exec` command is running for the service. */
  commandsOn?: NodeId[]
  job?: {
    nextRunMs: number | undefined
    runs: ({ atMs: number; nodeId: NodeId; state: 'running' | 'succeeded' | 'failed' } & JobExit)[]
    /** Set while a failed run is waiting to be retried. */
    isRetried?: true
    /** Number of runs that were skipped because an earlier run, which started at `sinceMs`, is still in progress. */
    leftOut?: { runs: number; sinceMs: number }
  }
}
