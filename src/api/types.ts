/*
 * Types of the HTTP API's JSON requests and responses. The CLI and the dashboard import them with `import type`.
 * A type that is defined here begins with `Api`, which tells it from the form that the node uses. One that has a single form is re-exported.
 * This file has no runtime code, and nothing it imports may depend on Node.js, because the dashboard is checked without Node.js types.
 */
import type { z } from 'zod'
import type {
  DEPLOY_PLAN,
  DEPLOY_REQUEST,
  DEPLOYMENT_STATUS,
  HISTORY_ENTRY,
  ROLLOUT,
} from '../deploy/contract/deployment-schemas.ts'
import type { ALERTS, SILENCE } from '../telemetry/contract/alert-schemas.ts'
import type { TIMELINE_EVENT } from '../telemetry/contract/timeline-schemas.ts'
import type * as certificates from '../pki/contract/api-schemas.ts'
import type * as cluster from './cluster/schemas.ts'
import type * as coordinators from './coordinators/schemas.ts'
import type * as dashboard from './dashboard/schemas.ts'
import type { OPERATION } from '../deploy/contract/operation-schemas.ts'
import type { PROPOSAL } from '../pushes/contract/proposal.ts'
import type * as previews from '../pushes/contract/preview-schemas.ts'
import type * as projects from '../deploy/contract/project-schemas.ts'
import type * as artifacts from '../bundles/contract/artifact-schemas.ts'
import type * as deployments from '../deploy/contract/api-schemas.ts'
import type * as hosts from './hosts/schemas.ts'
import type * as logs from './logs/schemas.ts'
import type * as people from './users/schemas.ts'
import type { USER } from '../access/contract/user-schemas.ts'
import type * as services from './services/schemas.ts'
import type * as timeline from './timeline/schemas.ts'

export type { ApiQuery, ApiResult, ApiRoute, CallArguments, ApiCallOptions, RouteSchemas } from './route-types.ts'
export type { AlertTest } from '../telemetry/contract/alert-schemas.ts'
export type {
  CallEdge,
  DashboardMetrics,
  NodeService,
  ServicePoint,
  ServiceUsagePoint,
} from '../telemetry/contract/dashboard-schemas.ts'
export type { ClusterInstance, ClusterService, ClusterServiceState } from '../telemetry/contract/cluster-service.ts'
export type { HistoryPoint, MachineMetrics } from '../telemetry/contract/machine-metrics.ts'
export type { WhyAnswer } from '../telemetry/contract/why-schemas.ts'
export type { CaRotation, IssuedCertificate, NodeBan } from '../pki/contract/enrolment.ts'
export type { UserRole } from '../base/cluster/identity.ts'
export type { LogLevel } from '../base/logging/log.ts'

export type ApiClusterNode = z.infer<typeof cluster.CLUSTER_NODE>
export type ApiClusterNodes = z.infer<typeof cluster.CLUSTER_NODES>
/** Payload of a `member` event from `GET /cluster/events`. */
export type ApiMemberEvent = z.infer<typeof cluster.MEMBER_EVENT>
export type ApiNodeStatus = z.infer<typeof cluster.NODE_STATUS>
export type ApiCoordinators = z.infer<typeof coordinators.COORDINATORS>
export type ApiCoordinator = ApiCoordinators['coordinators'][number]
export type ApiChangedCoordinators = z.infer<typeof coordinators.CHANGED_COORDINATORS>

/** The JSON Schema (2020-12) keywords that are used to build forms and help text and to convert values. */
export interface ApiJsonSchema {
  type?: string | string[]
  description?: string
  properties?: Record<string, ApiJsonSchema>
  required?: string[]
  enum?: unknown[]
  default?: unknown
  items?: ApiJsonSchema
  anyOf?: ApiJsonSchema[]
  additionalProperties?: boolean | ApiJsonSchema
  minimum?: number
  maximum?: number
}

/** A version of `T` in which the fields that hold a JSON Schema have the type {@link ApiJsonSchema}. */
type WithSchemas<T> = {
  [Key in keyof T]: Record<string, unknown> extends T[Key] ? ApiJsonSchema | Extract<T[Key], null | undefined> : T[Key]
}

export type ApiService = z.infer<typeof services.SERVICE>
export type ApiMethodDetails = WithSchemas<z.infer<typeof services.METHOD_DETAILS>>
export type ApiServiceDetails = ApiService & {
  method_details: ApiMethodDetails[]
  private_method_details?: ApiMethodDetails[]
}

export type ApiDeploymentStatus = z.infer<typeof DEPLOYMENT_STATUS>
export type ApiDeploymentHistoryEntry = z.infer<typeof HISTORY_ENTRY>
export type ApiDeployRequest = z.input<typeof DEPLOY_REQUEST>
export type ApiDeployPlan = z.infer<typeof DEPLOY_PLAN>
export type ApiDeployment = ApiDeploymentStatus['deployment']
export type ApiPreview = z.infer<typeof previews.PREVIEW>
export type ApiProposal = z.infer<typeof PROPOSAL>
export type ApiPreviewSettings = z.infer<typeof previews.PREVIEW_SETTINGS>
export type ApiProject = z.infer<typeof projects.PROJECT>
export type ApiOperation = z.infer<typeof OPERATION>
export type ApiRevision = z.infer<typeof projects.REVISION>
export type ApiProjectPlan = z.infer<typeof projects.PROJECT_PLAN>
export type ApiProjectRequest = z.input<typeof projects.PROJECT_REQUEST>
export type ApiRollout = z.infer<typeof ROLLOUT>
export type ApiUpload = z.infer<typeof artifacts.UPLOAD>
export type ApiGateway = z.infer<typeof hosts.GATEWAY>
export type ApiGateways = z.infer<typeof hosts.GATEWAYS>
export type ApiHost = z.infer<typeof hosts.HOST>
export type ApiHostFindings = z.infer<typeof hosts.HOST_FINDINGS>
export type ApiRecovery = z.infer<typeof deployments.RECOVERY>

/** CA certificates, which a new client verifies against a fingerprint. */
export type ApiTrust = z.infer<typeof certificates.TRUST>
export type ApiCa = z.infer<typeof certificates.CA>
export type ApiPendingNode = z.infer<typeof certificates.PENDING_NODE>
export type ApiCreatedJoinToken = z.infer<typeof certificates.CREATED_JOIN_TOKEN>

export type ApiAccount = z.infer<typeof people.ACCOUNT>
export type ApiAccessToken = z.infer<typeof people.ACCESS_TOKEN>
export type ApiSignInMethods = z.infer<typeof people.SIGN_IN_METHODS>
export type ApiUser = z.infer<typeof USER>
export type ApiUsers = z.infer<typeof people.USERS>
export type ApiInvitedUser = z.infer<typeof people.INVITED_USER>

export type ApiLogs = z.infer<typeof logs.LOGS>
export type ApiLogLine = ApiLogs['logs'][number]
export type ApiTimelineEvent = z.infer<typeof TIMELINE_EVENT>
export type ApiAuditRecords = z.infer<typeof timeline.AUDIT_RECORDS>
export type ApiAuditRecord = ApiAuditRecords['records'][number]
export type ApiAlerts = z.infer<typeof ALERTS>
export type ApiAlert = ApiAlerts['alerts'][number]
export type ApiSilence = z.infer<typeof SILENCE>

export type ApiNodeHistory = z.infer<typeof dashboard.NODE_HISTORY>
export type ApiHostHistory = z.infer<typeof dashboard.HOST_HISTORY>
export type ApiServiceHistory = z.infer<typeof dashboard.SERVICE_HISTORY>

/** Parts of the `initial` and `update` messages of `/ws/dashboard`. */
export type ApiClusterFacts = z.infer<typeof dashboard.CLUSTER_FACTS>
export type { Problem as AttentionItem } from '../telemetry/contract/problem.ts'
/** A node as sent to the dashboard. For a node that is alive, `last_seen` is omitted because it would change with every message. */
export type ApiLiveNode = Omit<ApiClusterNode, 'last_seen'> & Partial<Pick<ApiClusterNode, 'last_seen'>>
