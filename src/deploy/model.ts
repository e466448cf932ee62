import type { ArtifactDigest } from '../bundles/contract/artifact.ts'
import type { DataMove, Deployment } from './contract/deployment.ts'
import type { LeaseReport } from './contract/node-report.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { UsePermit } from '../base/services/uses.ts'
import type { Replication } from '../databases/contract/replication.ts'
import type { BucketLayout } from '../buckets/contract/layout.ts'
import type { OtherScope, ProjectScope, TaskPlan } from '../base/services/scope.ts'
import type { Site } from '../base/services/pages.ts'

export type { AssignmentReport, LeaseReport, MoveProgress, PlanReport, UnusedData } from './contract/node-report.ts'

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
  /** Set for a database with copies, on the primary and on the standbys. */
  replication?: Replication | undefined
  /** Set for a bucket with copies. */
  bucketLayout?: BucketLayout | undefined
  /** The job run that the node should start. Each ID is started at most once. Absent if no run is due. */
  run?: { id: string }
  /** A release command to run, which belongs to a newer deployment than the one that is running. Each ID is started at most once. */
  release?: { id: string; deployment: Deployment } | undefined
}

/** Returns the deployments whose bundle and secrets a node needs for an assignment. */
export function deploymentsIn({ deployment, release }: Assignment): Deployment[] {
  return release ? [deployment, release.deployment] : [deployment]
}

/** A node's right to run a singleton for as long as a majority of the holder and the witnesses renews it. */
export type Lease = Omit<LeaseReport, 'state'>

/** All assignments of one node, signed by the coordinator. The node stores the plan and applies it autonomously. */
export interface NodePlan {
  cluster: string
  nodeId: NodeId
  /** Increases with each plan for this node. The node rejects lower revisions. */
  revision: number
  assignments: readonly Assignment[]
  /** The permits for `uses` that name this node at either end. */
  permits?: readonly UsePermit[]
  /** Bundles that the node fetches ahead: those that will probably be assigned next, and those for which it is a spare node. */
  upcoming?: readonly ArtifactDigest[]
  sites?: readonly Site[]
  /** The projects of this node's TypeScript services, and those whose tasks it runs. */
  scopes?: readonly ProjectScope[]
  /** The environments and previews of the cluster, if one of `scopes` may call other projects. */
  otherScopes?: readonly OtherScope[]
  /** Where the tasks of services outside projects are stored. It lists the cluster's own database whenever a scope does. */
  tasks?: TaskPlan
  /** Services of this node that an operation or a rollout keeps stopped. Requests wait for them. */
  held?: readonly string[]
  /** Those of them that a rollout keeps stopped. Its deadlines limit the wait. */
  updating?: readonly string[]
  /** Services that have left this node, and whose instances may finish their work there. Any other is stopped. */
  finishing?: readonly string[]
  isDraining: boolean
  /** Leases that this node holds or witnesses. Present, even if empty, while the coordinator needs reports on this node's leases. */
  leases?: readonly Lease[]
}

/** The parts of a node's plan that say whom its services reach, and where their tasks are stored. */
export type PlannedMessaging = Pick<NodePlan, 'scopes' | 'otherScopes' | 'tasks'>
