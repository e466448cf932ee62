import type { CopyKind } from './contract/data-copies.ts'
import type { DataMove, Deployment, JobExit, ReleaseProgress } from './contract/deployment.ts'
import type { NodeId } from '../base/identity.ts'
import type { UsePermit } from '../base/uses.ts'
import type { InstanceState, MethodCallers } from '../service/index.ts'

/** The part of one service's deployment that one node must run. */
export interface Assignment {
  service: string
  generation: number
  instances: number
  /** The complete deployment except secret values, so that the node can operate without a coordinator. */
  deployment: Deployment
  /** Set while the service's data is moving from or to this node. */
  move?: DataMove
  /**
   * The installation ID that the node had when it held the service's data. If the ID has changed (the node was reinstalled) and the data is
   * missing, the service does not start automatically.
   */
  dataOf?: string
  /** The job run that the node should start. Each ID is started at most once. Absent if no run is due. */
  run?: { id: string }
  /** A release command to run, which belongs to a newer deployment than the one that is running. Each ID is started at most once. */
  release?: { id: string; deployment: Deployment } | undefined
}

/** Returns the deployments whose bundle and secrets a node needs for an assignment. */
export function deploymentsIn({ deployment, release }: Assignment): Deployment[] {
  return release ? [deployment, release.deployment] : [deployment]
}

/** Limits on the output of a release command that a node reports. The service's log has the rest. */
export const RELEASE_OUTPUT = { linesMax: 100, charactersMax: 300 } as const

/** A node's right to run a singleton for as long as a majority of the holder and the witnesses renews it. */
export interface Lease {
  id: string
  service: string
  holder: NodeId
  /** If empty, the lease needs no renewal and only its holder can give it up. */
  witnesses: readonly NodeId[]
  /** Number of times that the coordinator had been restored from a backup when it granted the lease. */
  recovery: number
}

export interface LeaseReport extends Lease {
  /** `held`: the node holds the lease now. `used`: it also runs a process under the lease. `listed`: any other involvement. */
  state: 'listed' | 'held' | 'used'
}

/** All assignments of one node, signed by the coordinator. The node stores the plan and applies it autonomously. */
export interface NodePlan {
  cluster: string
  nodeId: NodeId
  /** Increases with each plan for this node. The node rejects lower revisions. */
  revision: number
  assignments: readonly Assignment[]
  /** The permits for `uses` that name this node at either end. */
  permits?: readonly UsePermit[]
  isDraining: boolean
  /** Leases that this node holds or witnesses. Present, even if empty, while the coordinator needs reports on this node's leases. */
  leases?: readonly Lease[]
}

/** A node's progress in a move. Earlier releases report none of the optional fields. */
export interface MoveProgress {
  id: string
  /** `aside`: the old copy is staged. `here`: the data is in place on this node. `dropped`: the old copy has been deleted. */
  state: 'copying' | 'aside' | 'here' | 'dropped'
  copiedBytes: number
  /** Increases with every entry and byte received, and on the source node while volumes are staged. */
  position?: number
  /** An error that retrying does not fix. */
  failure?: string
  /** Notes on files that the source node does not copy or delete. */
  notes?: readonly string[]
}

/** A node's report on one service in its plan. */
export interface AssignmentReport {
  service: string
  generation: number
  /** Whether the artifact is unpacked and verified on disk. */
  hasArtifact: boolean
  /** How much of the artifact has arrived. Set only during a long download, and updated about twice a minute. */
  fetchedBytes?: number
  /** How many of the artifact's files are in place. Set only if unpacking takes a while, and updated about once a second. */
  unpackedPercent?: number
  instances: readonly {
    id: string
    /** The running deployment's `processGeneration`. */
    generation: number | undefined
    state: InstanceState
    health: 'healthy' | 'failing'
    restarts: number
    reason?: string
    /** Ports that a program listens on, keyed by their names in its manifest. */
    ports?: Readonly<Record<string, number>>
  }[]
  /** Last run of a job on this node, reported until the next one starts. */
  run?: { id: string; state: 'running' | 'succeeded' | 'failed' } & JobExit
  release?: ReleaseProgress & { id: string }
  /** Why the plan cannot be applied, including the fix. */
  failure?: string
  /** The dependency that this service is waiting for. */
  waitsFor?: string
  /** Set if the service is a singleton and this node does not hold its lease. */
  waitsForLease?: boolean
  /** Set if the service's data directory on this node contains persistent data. */
  hasData?: boolean
  /** Set if the node was reinstalled and lost the service's data. The service does not start until a user intervenes. */
  lacksData?: boolean
  /** Describes each use whose target this node cannot reach. */
  unreachableUses?: readonly string[]
  move?: MoveProgress
  /** Number of `p2p exec` commands that are running. */
  commands?: number
  /** Set if a user has stopped the service on this node only. */
  isStoppedHere?: boolean
  /** Recent callers of the service on this node. */
  callers?: MethodCallers
}

/** Data that a node holds for a service without using it, and that no command has set aside. */
export interface UnusedData {
  service: string
  kind: Exclude<CopyKind, 'replaced'>
}

export const UNUSED_DATA_MAX = 1_024

export interface PlanReport {
  nodeId: NodeId
  /** ID assigned to the node's disk at setup; absent in reports from earlier releases. */
  installation?: string
  /** Revision of the node's current plan. */
  revision: number
  assignments: readonly AssignmentReport[]
  /** Leases that could still let a process run because of this node. Absent in reports from earlier releases, which cannot run singletons. */
  leases?: readonly LeaseReport[]
  /** Set while renewals that the node granted before it restarted may still be valid. These are missing from `leases`. */
  isJustStarted?: boolean
  /** Includes the data of stopped services, which are not in the node's plan. Absent in reports from earlier releases. */
  unusedData?: readonly UnusedData[]
  /** Human-readable descriptions of the parts of this report that the coordinator ignored because it could not parse them. */
  unreadable?: readonly string[]
}
