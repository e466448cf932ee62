/*
 * Types of the HTTP API's JSON requests and responses. The CLI and the dashboard import them with `import type`.
 * This file has no runtime code, and nothing it imports may depend on Node.js, because the dashboard is checked without Node.js types.
 */
import type { z } from 'zod'
import type {
  COUNT,
  DEPLOY_PLAN,
  DEPLOY_REQUEST,
  DEPLOYMENT_STATUS,
  HISTORY_ENTRY,
  ROLLOUT,
} from '../deploy/contract/deployment-schemas.ts'
import type { ALERT_TEST, ALERTS, SILENCE } from '../telemetry/contract/alert-schemas.ts'
import type {
  CALL_EDGE,
  DASHBOARD_METRICS,
  SERVICE_STATS,
  SERVICE_POINT,
  SERVICE_USAGE_POINT,
} from '../telemetry/contract/dashboard-schemas.ts'
import type { HISTORY_POINT } from '../telemetry/contract/machine-metrics.ts'
import type { EVENT_PAGE, TIMELINE_EVENT } from '../telemetry/contract/timeline-schemas.ts'
import type { WHY_ANSWER } from '../telemetry/contract/why-schemas.ts'
import type * as certificates from '../pki/contract/api-schemas.ts'
import type * as cluster from './cluster/schemas.ts'
import type * as coordinators from './coordinators/schemas.ts'
import type * as dashboard from './dashboard/schemas.ts'
import type { OPERATION } from '../deploy/contract/operation-schemas.ts'
import type * as previews from '../pushes/contract/preview-schemas.ts'
import type * as projects from '../deploy/contract/project-schemas.ts'
import type * as artifacts from '../bundles/contract/artifact-schemas.ts'
import type * as deployments from '../deploy/contract/api-schemas.ts'
import type * as hosts from './hosts/schemas.ts'
import type * as logs from './logs/schemas.ts'
import type * as people from './users/schemas.ts'
import type * as services from './services/schemas.ts'
import type * as timeline from './timeline/schemas.ts'

export type { ApiQuery, ApiResult, ApiRoute, CallArguments, CallOptions, RouteSchemas } from './route-types.ts'
export type { UserRole } from '../base/cluster/identity.ts'
export type { LogLevel } from '../base/logging/log.ts'

export type ClusterNode = z.infer<typeof cluster.CLUSTER_NODE>
export type ClusterNodes = z.infer<typeof cluster.CLUSTER_NODES>
/** Payload of a `member` event from `GET /cluster/events`. */
export type MemberEvent = z.infer<typeof cluster.MEMBER_EVENT>
export type NodeStatus = z.infer<typeof cluster.NODE_STATUS>
export type Coordinators = z.infer<typeof coordinators.COORDINATORS>
export type Coordinator = Coordinators['coordinators'][number]
export type ChangedCoordinators = z.infer<typeof coordinators.CHANGED_COORDINATORS>

/** The JSON Schema (2020-12) keywords that are used to build forms and help text and to convert values. */
export interface JsonSchema {
  type?: string | string[]
  description?: string
  properties?: Record<string, JsonSchema>
  required?: string[]
  enum?: unknown[]
  default?: unknown
  items?: JsonSchema
  anyOf?: JsonSchema[]
  additionalProperties?: boolean | JsonSchema
  minimum?: number
  maximum?: number
}

/** A version of `T` in which the fields that hold a JSON Schema have the type {@link JsonSchema}. */
type WithSchemas<T> = {
  [Key in keyof T]: Record<string, unknown> extends T[Key] ? JsonSchema | Extract<T[Key], null | undefined> : T[Key]
}

export type Service = z.infer<typeof services.SERVICE>
export type Services = z.infer<typeof services.SERVICES>
export type ServiceInstance = NonNullable<Service['runtime']>['instances'][number]
export type MethodDetails = WithSchemas<z.infer<typeof services.METHOD_DETAILS>>
export type ServiceDetails = Service & { method_details: MethodDetails[] }

export type Deployments = z.infer<typeof deployments.DEPLOYMENTS>
export type DeploymentStatus = z.infer<typeof DEPLOYMENT_STATUS>
export type DeploymentHistory = z.infer<typeof deployments.DEPLOYMENT_HISTORY>
export type DeploymentHistoryEntry = z.infer<typeof HISTORY_ENTRY>
export type DeployRequest = z.input<typeof DEPLOY_REQUEST>
export type DeployPlan = z.infer<typeof DEPLOY_PLAN>
export type Deployment = DeploymentStatus['deployment']
export type Preview = z.infer<typeof previews.PREVIEW>
export type PreviewSettings = z.infer<typeof previews.PREVIEW_SETTINGS>
export type Project = z.infer<typeof projects.PROJECT>
export type Operation = z.infer<typeof OPERATION>
export type Revision = z.infer<typeof projects.REVISION>
export type ProjectPlan = z.infer<typeof projects.PROJECT_PLAN>
export type ProjectRequest = z.input<typeof projects.PROJECT_REQUEST>
export type InstanceCount = z.infer<typeof COUNT>
export type Rollout = z.infer<typeof ROLLOUT>
export type LatestRollout = z.infer<typeof deployments.LATEST_ROLLOUT>
export type Artifacts = z.infer<typeof artifacts.ARTIFACTS>
export type Upload = z.infer<typeof artifacts.UPLOAD>
export type Gateway = z.infer<typeof hosts.GATEWAY>
export type Gateways = z.infer<typeof hosts.GATEWAYS>
export type Host = z.infer<typeof hosts.HOST>
export type Hosts = z.infer<typeof hosts.HOSTS>
export type HostFindings = z.infer<typeof hosts.HOST_FINDINGS>
export type CustomCertificate = z.infer<typeof hosts.CUSTOM_CERTIFICATE>
export type CustomCertificates = z.infer<typeof hosts.CUSTOM_CERTIFICATES>
/** Response of `POST /auth/hosts`. */
export type HostVisit = z.infer<typeof hosts.HOST_SIGN_IN>
export type Secret = z.infer<typeof deployments.SECRET>
export type Secrets = z.infer<typeof deployments.SECRETS>
export type Recovery = z.infer<typeof deployments.RECOVERY>

/** CA certificates, which a new client verifies against a fingerprint. */
export type Trust = z.infer<typeof certificates.TRUST>
export type Ca = z.infer<typeof certificates.CA>
export type IssuedCertificate = Ca['issued'][number]
export type CaRotation = z.infer<typeof certificates.CA_ROTATION>
export type LatestCaRotation = z.infer<typeof certificates.LATEST_CA_ROTATION>
export type PendingNode = z.infer<typeof certificates.PENDING_NODE>
export type PendingNodes = z.infer<typeof certificates.PENDING_NODES>
export type RevokedCertificates = z.infer<typeof certificates.REVOKED_CERTIFICATES>
export type NodeBan = z.infer<typeof certificates.NODE_BAN>
export type BannedNodes = z.infer<typeof certificates.BANNED_NODES>
export type JoinTokens = z.infer<typeof certificates.JOIN_TOKENS>
export type CreatedJoinToken = z.infer<typeof certificates.CREATED_JOIN_TOKEN>
export type AcmeCredentials = z.infer<typeof certificates.ACME_CREDENTIALS>
export type CreatedAcmeCredential = z.infer<typeof certificates.CREATED_ACME_CREDENTIAL>

export type Account = z.infer<typeof people.ACCOUNT>
export type Session = z.infer<typeof people.SESSION>
export type AccessToken = z.infer<typeof people.ACCESS_TOKEN>
export type LoginLink = z.infer<typeof people.LOGIN_LINK>
export type SignInMethods = z.infer<typeof people.SIGN_IN_METHODS>
export type TotpSecret = z.infer<typeof people.TOTP_SECRET>
export type RecoveryCodes = z.infer<typeof people.RECOVERY_CODES>
export type User = z.infer<typeof people.USER>
export type Users = z.infer<typeof people.USERS>
export type InvitedUser = z.infer<typeof people.INVITED_USER>
/** The user that an invitation is for. */
export type Invitee = z.infer<typeof people.INVITEE>

export type Logs = z.infer<typeof logs.LOGS>
export type LogLine = Logs['logs'][number]
export type TimelineEvent = z.infer<typeof TIMELINE_EVENT>
export type TimelinePage = z.infer<typeof EVENT_PAGE>
export type WhyAnswer = z.infer<typeof WHY_ANSWER>
export type AuditRecords = z.infer<typeof timeline.AUDIT_RECORDS>
export type AuditRecord = AuditRecords['records'][number]
export type AuditVerdict = z.infer<typeof timeline.AUDIT_VERDICT>
export type Alerts = z.infer<typeof ALERTS>
export type Alert = Alerts['alerts'][number]
export type AlertTest = z.infer<typeof ALERT_TEST>
export type Silence = z.infer<typeof SILENCE>

export type DashboardMetrics = z.infer<typeof DASHBOARD_METRICS>
export type MachineMetrics = NonNullable<DashboardMetrics['coordinator']['metrics']>
export type NodeService = DashboardMetrics['coordinator']['services'][string]
export type HistoryPoint = z.infer<typeof HISTORY_POINT>
export type NodeHistory = z.infer<typeof dashboard.NODE_HISTORY>
export type ServicePoint = z.infer<typeof SERVICE_POINT>
export type ServiceUsagePoint = z.infer<typeof SERVICE_USAGE_POINT>
export type HostHistory = z.infer<typeof dashboard.HOST_HISTORY>
export type ServiceHistory = z.infer<typeof dashboard.SERVICE_HISTORY>

/** Parts of the `initial` and `update` messages of `/ws/dashboard`. */
export type ClusterFacts = z.infer<typeof dashboard.CLUSTER_FACTS>
export type ServiceStats = z.infer<typeof SERVICE_STATS>
export type CallEdge = z.infer<typeof CALL_EDGE>
export type { Problem as AttentionItem } from '../telemetry/contract/problem.ts'
/** A node as sent to the dashboard. For a node that is alive, `last_seen` is omitted because it would change with every message. */
export type LiveNode = Omit<ClusterNode, 'last_seen'> & Partial<Pick<ClusterNode, 'last_seen'>>
export type { TaskList } from '../tasks/contract/task-list.ts'
