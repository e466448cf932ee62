import type { RunningWork } from '../../../base/services/running-work.ts'
import type { StrayInstance } from '../../../base/services/stray-instance.ts'
import type { NodeId, NodeRole } from '../../../base/cluster/identity.ts'
import type { ClusterInstance, ClusterService } from '../../contract/cluster-service.ts'
import type { LogLine } from '../../contract/log-line.ts'
import type { MemberStatus } from '../../../base/cluster/member.ts'
import type { TimelineEvent } from '../../contract/timeline.ts'
import type { Problem } from '../../contract/problem.ts'
import type { FailureCause } from '../../../base/services/failure-cause.ts'
import type { DeployedService } from '../deployment-events.ts'

/** Context for diagnosing a node or service. Times are Unix milliseconds on the coordinator's clock. */
export interface WhyContext {
  nowMs: number
  /** Events for the node or service, newest first. For a service, this includes events for the nodes it runs on. */
  events: readonly TimelineEvent[]
  /** The cluster's current problems, worst first. */
  problems: readonly Problem[]
  /** The latest warnings and errors of the node or service, newest first. */
  lines: readonly LogLine[]
}

export interface ServiceWhyFacts extends WhyContext {
  name: string
  /** Events for other services and nodes, newest first. The service being diagnosed may depend on those services or nodes. */
  elsewhere?: readonly TimelineEvent[]
  /** The problems of its databases that hold it up, and the full disks that have its data. */
  databaseProblems?: readonly Problem[]
  wanted: number
  running: number
  healthy: number
  instances?: readonly ClusterInstance[]
  origin?: ClusterService['origin'] | undefined
  /** The nodes on which the service runs or should run. */
  nodes: readonly { nodeId: NodeId; status: MemberStatus }[]
  /** Absent if the service was not installed with `p2p deploy`. */
  deployment?: {
    version: string
    isStopped: boolean
    by: string
    requires?: readonly string[]
    /** Why fewer instances are running than desired. */
    problems: readonly string[]
    strays?: readonly StrayInstance[] | undefined
    finishing?: readonly (RunningWork & { id: string; nodeId: NodeId })[] | undefined
    job?: DeployedService['job']
    replication?: DeployedService['replication']
    /** Set while an operation keeps the service stopped. */
    hold?: { operation: number; by: string; reason: string } | undefined
    /** The rollout in progress. `waitsBecause` is the reason why the rollout is waiting, if that is known. */
    change: { waitsBecause: string | undefined } | undefined
  }
}

export interface NodeWhyFacts extends WhyContext {
  name: NodeId
  role: NodeRole
  status: MemberStatus
  sinceMs: number
  startedAtMs: number
  version: string
  /** The node's unhealthy services. */
  failing: readonly { service: string; reason: string | undefined; cause?: FailureCause | undefined }[]
}
