import type { z } from 'zod'
import type { Registry } from 'prom-client'
import type { BucketRepairs } from '../buckets/contract/bucket-repairs.ts'
import type { Databases } from '../databases/contract/database.ts'
import type { Acme, AcmeAdmin, AcmeCall, AcmeResult } from '../pki/contract/acme.ts'
import type { AuditReader, AuditTrail } from '../base/logging/audit.ts'
import type { CaRotationAdmin, Enrolment, TrustAdmin } from '../pki/contract/enrolment.ts'
import type { Files } from '../base/files.ts'
import type { LogReader } from '../telemetry/contract/log-line.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Membership } from '../base/cluster/member.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import type { Timeline } from '../telemetry/contract/timeline.ts'
import type { DnsStats } from '../network/dns/index.ts'
import type { GossipStats } from '../network/index.ts'
import type { Transport } from '../transport/index.ts'
import type { Authenticator } from './auth/authenticator.ts'
import type { BACKUP_STATUS } from './cluster/schemas.ts'
import type { ApiChangedCoordinators, ApiCoordinators } from './types.ts'
import type { Oidc } from '../access/oidc/oidc.ts'
import type { UserServices } from '../access/coordinator/user-services.ts'
import type { TokenIssuer } from '../access/tokens/token-issuer.ts'
import type { ServiceHost } from '../runtime/index.ts'
import type { Caller, RpcEndpoint, ServiceDirectory, ServiceMetricsSource } from '../service/index.ts'
import type { AlertsApi } from '../telemetry/contract/alert-schemas.ts'
import type { ArtifactUploads } from '../bundles/contract/artifact-uploads.ts'
import type { ChangeFeed } from './server/change-feed.ts'
import type { DashboardSource, MachineReading } from '../telemetry/contract/dashboard-source.ts'
import type { PortConnector } from '../gateway/index.ts'
import type { DataKeeping, Drains, Operations, ServiceRoutes } from '../deploy/contract/operation.ts'
import type { Repositories } from '../pushes/contract/repository.ts'
import type { Updates } from '../updates/contract/updates.ts'
import type { TaskAdmin } from '../tasks/contract/task-admin.ts'
import type { Templates } from '../templates/contract/templates.ts'
import type { Repairs, Restores } from '../backups/contract/restore-operations.ts'
import type { Proposals } from '../pushes/contract/proposal.ts'
import type { Previews } from '../pushes/contract/previews.ts'
import type { ProjectDeletions } from '../deploy/contract/project-deletion.ts'
import type { TrialOutlooks } from '../deploy/contract/trial.ts'
import type { Projects } from '../deploy/contract/project.ts'
import type { Orchestrator } from '../deploy/contract/orchestrator.ts'
import type { ClusterRecovery } from '../deploy/contract/recovery.ts'
import type { GatewayAdmin, PrivateGateways } from '../gateway/contract/gateway-admin.ts'
import type { GatewayTraffic } from '../gateway/contract/host-traffic.ts'
import type { Zones } from '../gateway/contract/zones.ts'
import type { HostRecovery } from '../gateway/contract/host-recovery.ts'
import type { HostSignIns } from '../gateway/contract/host-sign-ins.ts'
import type { Secrets } from '../deploy/contract/secrets.ts'
import type { ServiceBackups } from '../backups/contract/service-backups.ts'
import type { RequestGuard, RateLimits } from './server/request-guard.ts'
import type { MachineInstaller } from './install/machine-installer.ts'
import type { MemberFeed } from './cluster/member-feed.ts'
import type { RouteCounters } from './server/request-counts.ts'
import type { DashboardCounts, LogStats } from '../telemetry/contract/telemetry-stats.ts'
import type { WatcherSlots } from './server/watcher-slots.ts'
import type { ProblemSource } from '../telemetry/contract/problem.ts'
import type { WhySource } from '../telemetry/contract/why-schemas.ts'
import type { CopyGrowth } from '../machines/contract/data-safety.ts'
import type { NodeCheck } from '../machines/contract/node-check.ts'
import type { BucketFormOf } from '../buckets/contract/bucket-form.ts'
import type { VolumeImporting } from '../buckets/contract/volume-import.ts'

/** Shows and changes the set of coordinators. A change continues if its caller disconnects, and repeating it completes an interrupted one. */
interface CoordinatorAdmin {
  /** Works on every coordinator, also without a quorum. */
  view(): Promise<ApiCoordinators>
  /** Resolves once the new coordinators can take over. @throws {P2PError} P2P_CLUSTER_REFUSED listing every problem */
  add(request: { nodes: readonly string[]; voters: readonly string[] }): Promise<ApiChangedCoordinators>
  /** @throws {P2PError} P2P_CLUSTER_REFUSED; P2P_CLUSTER_NO_LEADER if the next leader must complete the change */
  remove(request: { nodes: readonly string[] }): Promise<ApiChangedCoordinators>
}

/** Process details for `GET /api/status`. Undefined fields are omitted from the response. */
export interface NodeFacts {
  certificateNotAfterMs?: number
  /** Why the cluster rejects this node, and the key that is waiting for approval. */
  refusal?: { reason: string; fingerprint?: string }
  memoryRssBytes?: number
  storageBytes?: number
  /** The shared Redis cache, if one is configured. */
  sharedCache?: { server: string; isReady: boolean; problem?: string }
  /** Set only on a coordinator. */
  backup?: z.infer<typeof BACKUP_STATUS>
  /** Time of the last restore from a backup. Undefined once the restored state has been confirmed. */
  recoverySinceMs?: number | undefined
}

/** Registers additional metrics. Called once, on the first scrape; the values are then read on every scrape. */
export type MetricsCollector = (registry: Registry) => void

export interface HttpApiNeeds {
  clock: Clock
  random: Random
  log: Logger
  files: Pick<Files, 'readFile'>
  transport: Pick<Transport, 'route' | 'fallback' | 'facts' | 'onUpgrade'>
  authenticator: Authenticator
  membership: Membership
  /** This node's URL at its `public_address`, if it has one. */
  publicUrl?: string
  /** On one of several coordinators: returns why no leader can be elected, if that is known. */
  leaderBlocker?: () => string | undefined
  /** On a coordinator or voter that knows no leader: returns the members and whether they are reachable. */
  leaderlessView?: () => ApiCoordinators | undefined
  /** Reads the credential in this coordinator's `operator.json`, which it can check without a leader. */
  ownOperatorCredential?: () => Promise<string | undefined>
  /** Passes an ACME request to the leader. @throws {RpcError} P2P_HTTP_COORDINATOR_ONLY, P2P_CLUSTER_NO_LEADER */
  forwardAcme?: (call: AcmeCall) => Promise<AcmeResult>
  /** Whether this node runs the control plane now. */
  isLeading?: () => boolean
  /** Whether a node is one of several coordinators, or a voter. Set only on their leader. */
  isCoordinator?: (nodeId: string) => boolean
  /** Provides this node's services, and calls services on any node on behalf of the client that sent a request. */
  services: ServiceDirectory & ServiceMetricsSource & RpcEndpoint & Caller
  nodeFacts: () => NodeFacts
  /** Undefined if rate limiting is disabled (`rate_limit_enabled: false`). */
  limits?: RateLimits
  collectors?: readonly MetricsCollector[]
  /** Metric sources. Each is undefined if the node lacks that component. */
  gossipStats?: () => GossipStats
  logStats?: () => LogStats
  dnsStats?: () => DnsStats
  /** Returns the machines to export metrics for: this machine and, on a coordinator, every machine that reports to it. */
  machines?: () => readonly MachineReading[]
  /** External request statistics. Returns undefined while the node is not a gateway. */
  traffic?: () => GatewayTraffic | undefined
  connectToPort?: PortConnector
  /** Runtime state of this node's services. */
  serviceHost?: Pick<ServiceHost, 'states'>
  /** Components that only a coordinator has. On a worker, the routes that need them return 403 and list the coordinators. */
  logs?: LogReader
  coordinators?: CoordinatorAdmin
  timeline?: Timeline
  why?: WhySource
  problems?: ProblemSource
  alerts?: AlertsApi
  dashboard?: DashboardSource
  tokenIssuer?: TokenIssuer
  people?: UserServices
  /** Undefined if OpenID Connect is not configured. */
  oidc?: Oidc
  enrolment?: Enrolment
  trustAdmin?: TrustAdmin
  caRotation?: CaRotationAdmin
  acme?: Acme
  acmeAdmin?: AcmeAdmin
  /** Undefined on a worker, or if the coordinator has no release to distribute. */
  machineInstaller?: MachineInstaller
  /** If undefined, privileged actions are not audited. */
  audit?: AuditTrail
  auditReader?: AuditReader
  deployments?: Orchestrator
  projects?: Projects
  trials?: TrialOutlooks
  deletions?: ProjectDeletions
  previews?: Previews
  proposals?: Proposals
  operations?: Operations & Drains & ServiceRoutes & Restores & Repairs & DataKeeping & VolumeImporting
  repositories?: Repositories
  taskAdmin?: TaskAdmin
  templates?: Templates
  updates?: Updates
  artifacts?: ArtifactUploads
  secrets?: Secrets
  /** Whether the cluster itself uses a secret, for example for backups or single sign-on. */
  isClusterSecret?: (name: string) => boolean
  nodeCheck?: NodeCheck
  copyGrowth?: CopyGrowth
  bucketFormOf?: BucketFormOf
  databases?: Databases
  bucketRepairs?: BucketRepairs
  serviceBackups?: ServiceBackups
  recovery?: ClusterRecovery
  zones?: Zones
  hostRecovery?: HostRecovery
  gatewayAdmin?: GatewayAdmin
  privateGateways?: PrivateGateways
  hostSignIns?: HostSignIns
}

export interface HttpApiOptions {
  /**
   * Directory with the scripts and styles of the documentation pages: `dist/assets`, created by the build. The dashboard is in a sibling
   * directory.
   */
  assetsDirectory: string
}

/** All dependencies of the routes. */
export interface RouteNeeds extends HttpApiNeeds, HttpApiOptions {
  gate: RequestGuard
  counts: RouteCounters
  dashboards: DashboardCounts
  feed: MemberFeed
  watchers: WatcherSlots
  /** Change feed for `deployments`. It is defined whenever `deployments` is defined. */
  deploymentFeed: ChangeFeed | undefined
}
