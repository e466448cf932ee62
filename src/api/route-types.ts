/*
 * Request and response types by route, derived from the zod schemas that the routes validate with.
 * The dashboard is type-checked without Node.js types, so no file imported here may depend on Node.js.
 */
import type { z } from 'zod'
import type {
  DEPLOY_PLAN,
  DEPLOY_REQUEST,
  DEPLOYMENT_STATUS,
  MOVE_REQUEST,
  ROLLOUT,
} from '../deploy/contract/deployment-schemas.ts'
import type { OPERATION, OPERATIONS } from '../deploy/contract/operation-schemas.ts'
import type { ROLLBACK_PREVIEW } from '../deploy/contract/rollback.ts'
import type { UNUSED_DATA_LIST, VOLUMES } from '../data/contract/unused-data.ts'
import type * as restores from '../backups/contract/restores.ts'
import type * as backups from '../backups/contract/service-backups.ts'
import type { COMMAND_INPUT_ACK } from '../deploy/contract/service-command.ts'
import type {
  ALERT_TARGET,
  ALERT_TEST,
  ALERTS,
  SILENCE,
  SILENCE_REQUEST,
  TARGET_REQUEST,
} from '../telemetry/contract/alert-schemas.ts'
import type { DASHBOARD_METRICS } from '../telemetry/contract/dashboard-schemas.ts'
import type { LOG_FILTER, LOG_OWNER, LOG_SOURCES, LOGS_CLEARED } from '../telemetry/contract/log-schemas.ts'
import type { EVENT_FILTER, EVENT_PAGE } from '../telemetry/contract/timeline-schemas.ts'
import type * as traces from '../telemetry/contract/trace-schemas.ts'
import type { WHY_ANSWER, WHY_ANSWERS } from '../telemetry/contract/why-schemas.ts'
import type { RouteKey } from '../access/rights/access-table.ts'
import type * as pkiIn from './certificates/requests.ts'
import type * as pki from '../pki/contract/api-schemas.ts'
import type * as cluster from './cluster/schemas.ts'
import type * as coordinatorsIn from './coordinators/requests.ts'
import type * as coordinators from './coordinators/schemas.ts'
import type { GRAPH } from './dashboard/requests.ts'
import type * as dashboard from './dashboard/schemas.ts'
import type * as deployIn from './deployments/requests.ts'
import type * as artifacts from '../bundles/contract/artifact-schemas.ts'
import type * as deploy from '../deploy/contract/api-schemas.ts'
import type * as builds from '../builds/contract/build.ts'
import type { DATABASE_ACTIVITY, ENDED_SESSION } from '../databases/contract/activity.ts'
import type * as databases from '../databases/contract/database-schemas.ts'
import type * as previews from '../pushes/contract/preview-schemas.ts'
import type { REHEARSAL_DATA } from '../pushes/contract/rehearsals.ts'
import type * as reach from '../deploy/contract/project-access.ts'
import type * as limits from '../deploy/contract/limit-schemas.ts'
import type * as deletion from '../deploy/contract/project-deletion.ts'
import type * as trials from '../deploy/contract/trial.ts'
import type * as projects from '../deploy/contract/project-schemas.ts'
import type * as stored from '../pushes/contract/stored-file.ts'
import type { PROPOSALS } from '../pushes/contract/proposal.ts'
import type * as repos from '../pushes/contract/repository.ts'
import type * as updates from '../updates/contract/updates.ts'
import type * as tasks from '../tasks/contract/task-schemas.ts'
import type * as templates from '../templates/contract/templates.ts'
import type * as zones from '../gateway/contract/zones.ts'
import type * as hostsIn from './hosts/requests.ts'
import type * as hosts from './hosts/schemas.ts'
import type { FOLLOW_LOGS_QUERY } from './logs/requests.ts'
import type { LOGS } from './logs/schemas.ts'
import type * as metricsIn from './metrics/requests.ts'
import type * as usersIn from './users/requests.ts'
import type * as users from './users/schemas.ts'
import type { PASSKEY, USER } from '../access/contract/user-schemas.ts'
import type { WATCH_QUERY } from './server/watch-query.ts'
import type * as servicesIn from './services/requests.ts'
import type * as services from './services/schemas.ts'
import type * as timelineIn from './timeline/requests.ts'
import type * as timeline from './timeline/schemas.ts'
import type { DATA_SAFETY_LIST } from '../machines/contract/data-safety.ts'
import type { NODE_CHECK, PROJECT_CHECK } from '../machines/contract/node-check.ts'
import type * as variables from '../deploy/contract/project-variables.ts'
import type { BUCKET_FORM, BUCKET_FORM_REQUEST } from '../buckets/contract/bucket-form.ts'
import type { IMPORT_VOLUME } from '../buckets/contract/volume-import.ts'

/** The schemas of each route that a client calls. A route without `response` returns no content, or a stream. */
export interface RouteSchemas {
  'GET /health': { response: typeof cluster.HEALTH }
  'GET /cluster/nodes': { query: typeof WATCH_QUERY; response: typeof cluster.CLUSTER_NODES }
  'GET /cluster/events': object
  'GET /api/status': { response: typeof cluster.NODE_STATUS }
  'GET /metrics': { query: typeof metricsIn.GET_METRICS_QUERY; response: z.ZodUnknown }
  'POST /rpc': { query: typeof servicesIn.RPC_QUERY; body: z.ZodUnknown; response: z.ZodUnknown }

  'GET /api/coordinators': { response: typeof coordinators.COORDINATORS }
  'POST /api/coordinators/add': {
    body: typeof coordinatorsIn.ADD_COORDINATORS_BODY
    response: typeof coordinators.CHANGED_COORDINATORS
  }
  'POST /api/coordinators/remove': {
    body: typeof coordinatorsIn.REMOVE_COORDINATORS_BODY
    response: typeof coordinators.CHANGED_COORDINATORS
  }

  'GET /api/services': { query: typeof servicesIn.CLUSTER_SERVICES_QUERY; response: typeof services.CLUSTER_SERVICES }
  'GET /services': { response: typeof services.SERVICES }
  'GET /services/{name}': { query: typeof servicesIn.GET_SERVICE_QUERY; response: typeof services.SERVICE_DETAILS }
  'POST /services/{name}/restart': { response: typeof services.CONTROLLED_SERVICE }
  'POST /services/{name}/exec': { body: typeof servicesIn.RUN_COMMAND_BODY }
  'PUT /services/{name}/exec/{run}': {
    query: typeof servicesIn.GIVE_COMMAND_INPUT_QUERY
    response: typeof COMMAND_INPUT_ACK
  }
  'POST /api/dashboard/control-service': {
    body: typeof servicesIn.CONTROL_SERVICE_BODY
    response: typeof services.CONTROLLED_SERVICE
  }
  'POST /api/nodes/{id}/drain': { query: typeof deployIn.DRAIN_QUERY; response: typeof services.DRAINING_NODE }
  'POST /api/nodes/{id}/undrain': { response: typeof services.DRAINED_NODE }

  'POST /auth/token': { body: typeof usersIn.CREATE_ACCESS_TOKEN_BODY; response: typeof users.ACCESS_TOKEN }
  'POST /auth/refresh': { body: typeof usersIn.REFRESH_ACCESS_TOKEN_BODY; response: typeof users.ACCESS_TOKEN }
  'POST /auth/revoke': { body: typeof usersIn.REVOKE_ACCESS_TOKEN_BODY; response: typeof users.REVOCATION }
  'POST /auth/invitation': { body: typeof usersIn.TAKE_INVITATION_BODY; response: typeof users.INVITEE }
  'GET /auth/methods': { response: typeof users.SIGN_IN_METHODS }
  'POST /auth/link': { body: typeof usersIn.CREATE_LOGIN_LINK_BODY; response: typeof users.LOGIN_LINK }
  'POST /auth/session': { body: typeof usersIn.OPEN_SESSION_BODY; response: typeof users.SESSION }
  'GET /auth/session': { response: typeof users.SESSION }
  'DELETE /auth/session': object
  'POST /auth/hosts': { body: typeof hostsIn.SIGN_IN_AT_HOST_BODY; response: typeof hosts.HOST_SIGN_IN }
  'GET /auth/account': { response: typeof users.ACCOUNT }
  'PUT /auth/password': { body: typeof usersIn.CHANGE_PASSWORD_BODY }
  'DELETE /auth/sessions/{id}': object
  'POST /auth/totp': { body: typeof usersIn.BEGIN_TOTP_BODY; response: typeof users.TOTP_SECRET }
  'PUT /auth/totp': { body: typeof usersIn.CONFIRM_TOTP_BODY; response: typeof users.RECOVERY_CODES }
  'POST /auth/totp/remove': { body: typeof usersIn.REMOVE_TOTP_BODY }
  'POST /auth/passkeys/sign-in': { response: typeof users.PASSKEY_OPTIONS }
  'POST /auth/passkeys/begin': { body: typeof usersIn.BEGIN_PASSKEY_BODY; response: typeof users.PASSKEY_OPTIONS }
  'POST /auth/passkeys': { body: typeof usersIn.ADD_PASSKEY_BODY; response: typeof PASSKEY }
  'DELETE /auth/passkeys/{id}': object
  'GET /api/users': { response: typeof users.USERS }
  'POST /api/users': { body: typeof usersIn.ADD_USER_BODY; response: typeof users.INVITED_USER }
  'PUT /api/users/{name}/role': { body: typeof usersIn.SET_USER_ROLE_BODY; response: typeof USER }
  'POST /api/users/{name}/reset': { body: typeof usersIn.RESET_USER_BODY; response: typeof users.INVITED_USER }
  'DELETE /api/users/{name}': object

  'GET /internal/ca-cert': { response: typeof pki.TRUST }
  'GET /api/acme/credentials': { response: typeof pki.ACME_CREDENTIALS }
  'POST /api/acme/credentials': {
    body: typeof pkiIn.CREATE_ACME_CREDENTIAL_BODY
    response: typeof pki.CREATED_ACME_CREDENTIAL
  }
  'DELETE /api/acme/credentials/{kid}': object
  'GET /api/ca': { response: typeof pki.CA }
  'GET /api/ca/rotation': { response: typeof pki.LATEST_CA_ROTATION }
  'POST /api/ca/rotation': { body: typeof pkiIn.ROTATE_CA_BODY; response: typeof pki.CA_ROTATION }
  'POST /api/ca/rotation/finish': { body: typeof pkiIn.FINISH_CA_ROTATION_BODY; response: typeof pki.CA_ROTATION }
  'GET /api/nodes/pending': { response: typeof pki.PENDING_NODES }
  'POST /api/nodes/{id}/approve': { body: typeof pkiIn.APPROVE_NODE_BODY; response: typeof pki.PENDING_NODE }
  'POST /api/nodes/{id}/reject': { response: typeof pki.PENDING_NODE }
  'DELETE /api/nodes/{id}': { response: typeof pki.REVOKED_CERTIFICATES }
  'DELETE /api/nodes/{id}/certificates': { response: typeof pki.REVOKED_CERTIFICATES }
  'GET /api/nodes/banned': { response: typeof pki.BANNED_NODES }
  'POST /api/nodes/{id}/ban': { body: typeof pkiIn.BAN_NODE_BODY; response: typeof pki.NODE_BAN }
  'DELETE /api/nodes/{id}/ban': { response: typeof pki.NODE_BAN }
  'GET /api/tokens': { response: typeof pki.JOIN_TOKENS }
  'POST /api/tokens': { body: typeof pkiIn.CREATE_JOIN_TOKEN_BODY; response: typeof pki.CREATED_JOIN_TOKEN }
  'DELETE /api/tokens/{id}': object

  'GET /api/audit': { query: typeof timelineIn.LIST_AUDIT_RECORDS_QUERY; response: typeof timeline.AUDIT_RECORDS }
  'POST /api/audit/verify': { response: typeof timeline.AUDIT_VERDICT }
  'GET /api/logs': { query: typeof LOG_FILTER; response: typeof LOGS }
  'GET /api/logs/events': { query: typeof FOLLOW_LOGS_QUERY }
  'GET /api/logs/sources': { query: typeof LOG_OWNER; response: typeof LOG_SOURCES }
  'DELETE /api/logs': { query: typeof LOG_OWNER; response: typeof LOGS_CLEARED }
  'GET /api/tasks': { query: typeof tasks.TASKS_QUERY; response: typeof tasks.TASK_PAGE }
  'GET /api/tasks/{task}': { response: typeof tasks.TASK_DETAILS }
  'POST /api/tasks/{task}/signal': { body: typeof tasks.SIGNAL_REQUEST; response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/{task}/retry': { response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/{task}/cancel': { response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/{task}/drop': { response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/retry': { body: typeof tasks.TASK_CRITERIA; response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/cancel': { body: typeof tasks.TASK_CRITERIA; response: typeof tasks.CHANGED_TASKS }
  'POST /api/tasks/drop': { body: typeof tasks.TASK_CRITERIA; response: typeof tasks.CHANGED_TASKS }

  'GET /api/traces': { query: typeof traces.TRACES_QUERY; response: typeof traces.KEPT_TRACES }
  'GET /api/traces/{id}': { response: typeof traces.TRACE }
  'GET /api/flows': { query: typeof traces.FLOWS_QUERY; response: typeof traces.FLOWS }
  'GET /api/events': { query: typeof EVENT_FILTER; response: typeof EVENT_PAGE }
  'GET /api/events/follow': { query: typeof timelineIn.FOLLOW_EVENTS_QUERY }
  'GET /api/why/{kind}/{name}': { response: typeof WHY_ANSWER }
  'GET /api/projects/{project}/why': { response: typeof WHY_ANSWERS }
  'GET /api/alerts': { response: typeof ALERTS }
  'POST /api/alerts/acknowledge': { body: typeof timelineIn.ACKNOWLEDGE_ALERT_BODY; response: typeof timeline.DONE }
  'POST /api/alerts/silences': { body: typeof SILENCE_REQUEST; response: typeof SILENCE }
  'DELETE /api/alerts/silences/{id}': { response: typeof timeline.DONE }
  'POST /api/alerts/test': { body: typeof timelineIn.TEST_ALERTS_BODY; response: typeof ALERT_TEST }
  'POST /api/alerts/targets': { body: typeof TARGET_REQUEST; response: typeof ALERT_TARGET }
  'DELETE /api/alerts/targets/{name}': { response: typeof timeline.DONE }

  'GET /api/dashboard/metrics': { response: typeof DASHBOARD_METRICS }
  'GET /api/dashboard/full-data': { response: typeof dashboard.DASHBOARD_DATA }
  'GET /api/dashboard/history/{node}': { query: typeof GRAPH; response: typeof dashboard.NODE_HISTORY }
  'GET /api/dashboard/services/{service}/history': { query: typeof GRAPH; response: typeof dashboard.SERVICE_HISTORY }
  'GET /api/dashboard/hosts/{host}/history': { query: typeof GRAPH; response: typeof dashboard.HOST_HISTORY }

  'GET /api/deployments': { query: typeof deployIn.DEPLOYMENTS_QUERY; response: typeof deploy.DEPLOYMENTS }
  'GET /api/deployments/{service}': { query: typeof WATCH_QUERY; response: typeof DEPLOYMENT_STATUS }
  'GET /api/deployments/{service}/history': { response: typeof deploy.DEPLOYMENT_HISTORY }
  'GET /api/deployments/{service}/env': { response: typeof deploy.DEPLOYMENT_VARIABLES }
  'GET /api/deployments/{service}/rollout': { query: typeof WATCH_QUERY; response: typeof deploy.LATEST_ROLLOUT }
  'GET /api/deployments/{service}/rollout/events': object
  'POST /api/deployments/{service}/plan': { body: typeof DEPLOY_REQUEST; response: typeof DEPLOY_PLAN }
  'PUT /api/deployments/{service}': { body: typeof DEPLOY_REQUEST; response: typeof ROLLOUT }
  'POST /api/deployments/{service}/hosts': { body: typeof deployIn.ROUTE_SERVICE_BODY; response: typeof OPERATION }
  'POST /api/deployments/{service}/scale': { body: typeof deployIn.SCALE_DEPLOYMENT_BODY; response: typeof ROLLOUT }
  'POST /api/deployments/{service}/move': { body: typeof MOVE_REQUEST; response: typeof DEPLOYMENT_STATUS }
  'GET /api/default-backups': { response: typeof backups.DEFAULT_BACKUPS }
  'PUT /api/default-backups': { body: typeof backups.SET_DEFAULT_BACKUPS; response: typeof backups.DEFAULT_BACKUPS }
  'DELETE /api/default-backups': { response: typeof backups.DEFAULT_BACKUPS }
  'GET /api/backups': { response: typeof backups.SERVICE_BACKUP_LIST }
  'PUT /api/backups': { body: typeof backups.CHANGE_BACKUPS; response: typeof backups.STARTED_BACKUPS }
  'POST /api/backups': { body: typeof backups.START_BACKUPS; response: typeof backups.STARTED_BACKUPS }
  'POST /api/data/upgrades': { body: typeof restores.DATA_UPGRADE; response: typeof OPERATION }
  'POST /api/repairs/plan': { body: typeof restores.REPAIR_REQUEST; response: typeof restores.REPAIR_PLAN }
  'POST /api/restores': { body: typeof restores.RESTORE_REQUEST; response: typeof OPERATION }
  'POST /api/restores/plan': { body: typeof restores.RESTORE_REQUEST; response: typeof restores.RESTORE_PLAN }
  'GET /api/backups/{name}/restore-points': { response: typeof restores.RESTORE_POINTS }
  'GET /api/backups/{name}': { response: typeof backups.SERVICE_BACKUP_DETAILS }
  'PUT /api/backups/{name}': { body: typeof backups.SET_BACKUPS; response: typeof backups.BACKUP_OPERATION }
  'DELETE /api/backups/{name}': object
  'POST /api/backups/{name}/run': { response: typeof backups.BACKUP_OPERATION }
  'POST /api/backups/{name}/verify': { response: typeof backups.BACKUP_OPERATION }
  'POST /api/backups/{name}/scan': { body: typeof backups.SCAN_BACKUPS; response: typeof backups.BACKUP_OPERATION }
  'POST /api/backups/{name}/restore': { body: typeof backups.RESTORE_BACKUP; response: typeof backups.BACKUP_OPERATION }
  'POST /api/backups/{name}/key': { response: typeof backups.BACKUP_KEY }
  'GET /api/node-check': { response: typeof NODE_CHECK }
  'GET /api/data-safety': { response: typeof DATA_SAFETY_LIST }
  'POST /api/projects/{project}/copies': { response: typeof projects.PROJECT }
  'POST /api/backups/{name}/default': { response: typeof backups.BACKUP_OPERATION }
  'GET /api/projects/{project}/loss': { response: typeof PROJECT_CHECK }
  'GET /api/volumes': { response: typeof VOLUMES }
  'GET /api/data': { query: typeof servicesIn.UNUSED_DATA_QUERY; response: typeof UNUSED_DATA_LIST }
  'POST /api/data/{service}/{id}/restore': { body: typeof servicesIn.RESTORE_DATA_BODY }
  'DELETE /api/data/{service}/{id}': object
  'POST /api/buckets/{service}/import': { body: typeof IMPORT_VOLUME; response: typeof OPERATION }
  'POST /api/deployments/{service}/data/keep/plan': {
    body: typeof servicesIn.KEEP_DATA_BODY
    response: typeof servicesIn.KEEP_DATA_PREVIEW
  }
  'POST /api/deployments/{service}/data/keep': { body: typeof servicesIn.KEEP_DATA_BODY; response: typeof OPERATION }
  'POST /api/deployments/{service}/data/export': { body: typeof servicesIn.TRANSFER_DATA_BODY }
  'POST /api/deployments/{service}/data/import': { body: typeof servicesIn.TRANSFER_DATA_BODY }
  'GET /api/deployments/{service}/rollback': {
    query: typeof deployIn.ROLLBACK_PREVIEW_QUERY
    response: typeof ROLLBACK_PREVIEW
  }
  'POST /api/deployments/{service}/rollback': {
    body: typeof deployIn.ROLLBACK_DEPLOYMENT_BODY
    response: typeof ROLLOUT
  }
  'POST /api/deployments/{service}/start': { query: typeof deployIn.START_QUERY; response: typeof ROLLOUT }
  'POST /api/deployments/{service}/stop': { response: typeof DEPLOYMENT_STATUS }
  'POST /api/deployments/{service}/restart': { response: typeof ROLLOUT }
  'DELETE /api/deployments/{service}': object
  'GET /api/previews': { response: typeof previews.PREVIEWS }
  'PUT /api/previews/{project}': { body: typeof previews.ALLOW_PREVIEWS; response: typeof previews.PREVIEW_SETTINGS }
  'DELETE /api/previews/{project}': object
  'DELETE /api/previews/{project}/{name}': { response: typeof previews.PREVIEW }
  'POST /api/previews/{project}/{name}/examine': { response: typeof REHEARSAL_DATA }
  'POST /api/previews/{project}/{name}/restart': { response: typeof OPERATION }
  'POST /api/projects': { body: typeof deployIn.CREATE_PROJECT_BODY }
  'GET /api/projects': { response: typeof projects.PROJECTS }
  'GET /api/projects/{project}': { query: typeof WATCH_QUERY; response: typeof projects.PROJECT }
  'GET /api/projects/{project}/variables': { response: typeof variables.PROJECT_VARIABLES }
  'POST /api/projects/{project}/variables': {
    body: typeof variables.VARIABLES_CHANGE
    response: typeof variables.VARIABLES_RESULT
  }
  'GET /api/projects/{project}/limits': { response: typeof limits.LIMITS_STATUS }
  'POST /api/projects/{project}/limits': { body: typeof limits.LIMITS_CHANGE; response: typeof limits.LIMITS_STATUS }
  'GET /api/projects/{project}/definitions': { response: typeof projects.PROJECT_DEFINITIONS }
  'GET /api/projects/{project}/rehearsal': { response: typeof projects.REHEARSAL_START }
  'GET /api/projects/{project}/access': { response: typeof reach.ACCESS_STATUS }
  'POST /api/projects/{project}/access': { body: typeof reach.ACCESS_CHANGE; response: typeof reach.ACCESS_STATUS }
  'POST /api/projects/{project}/plan': { body: typeof projects.PROJECT_REQUEST; response: typeof projects.PROJECT_PLAN }
  'PUT /api/projects/{project}': { body: typeof projects.PROJECT_REQUEST; response: typeof projects.PROJECT }
  'DELETE /api/projects/{project}': object
  'GET /api/projects/{project}/migrate': {
    query: typeof deployIn.MIGRATE_QUERY
    response: typeof projects.PROJECT_PLAN
  }
  'POST /api/projects/{project}/migrate': { query: typeof deployIn.MIGRATE_QUERY; response: typeof projects.PROJECT }
  'GET /api/projects/{project}/host-comparison': {
    query: typeof deployIn.HOST_COMPARISON_QUERY
    response: typeof projects.HOST_COMPARISON
  }
  'GET /api/projects/{project}/deletion': { response: typeof deletion.DELETION_PLAN }
  'POST /api/projects/{project}/deletion': {
    body: typeof deletion.DELETION_REQUEST
    response: typeof deletion.DELETION_PLAN
  }
  'GET /api/projects/{project}/revisions': { response: typeof projects.REVISIONS }
  'GET /api/projects/{project}/revisions/{revision}/trial': { response: typeof trials.TRIAL }
  'GET /api/projects/{project}/revisions/{revision}/builds': { response: typeof builds.REVISION_BUILDS }
  'GET /api/projects/{project}/rollback': {
    query: typeof deployIn.ROLLBACK_PROJECT_QUERY
    response: typeof projects.PROJECT_ROLLBACK
  }
  'POST /api/projects/{project}/rollback': {
    body: typeof deployIn.ROLLBACK_PROJECT_BODY
    response: typeof projects.PROJECT
  }
  'GET /api/outdated': { query: typeof updates.OUTDATED_QUERY; response: typeof updates.OUTDATED }
  'POST /api/outdated': { query: typeof updates.OUTDATED_QUERY; response: typeof updates.OUTDATED }
  'POST /api/projects/{project}/update/plan': {
    body: typeof updates.UPDATE_REQUEST
    response: typeof updates.UPDATE_PLAN
  }
  'POST /api/projects/{project}/update': { body: typeof updates.UPDATE_REQUEST; response: typeof projects.PROJECT }
  'GET /api/projects/{project}/undo': {
    query: typeof deployIn.ROLLBACK_PROJECT_QUERY
    response: typeof projects.PROJECT_UNDO
  }
  'POST /api/projects/{project}/undo': { body: typeof deployIn.UNDO_BODY; response: typeof projects.PROJECT }
  'POST /api/projects/{project}/database-form': {
    body: typeof databases.DATABASE_FORM_REQUEST
    response: typeof databases.DATABASE_FORM
  }
  'POST /api/projects/{project}/bucket-form': { body: typeof BUCKET_FORM_REQUEST; response: typeof BUCKET_FORM }
  'GET /api/database-versions': { response: typeof databases.DATABASE_VERSIONS }
  'GET /api/databases/{service}': { response: typeof databases.DATABASE_FACTS }
  'GET /api/databases/{service}/activity': { query: typeof deployIn.ACTIVITY_QUERY; response: typeof DATABASE_ACTIVITY }
  'DELETE /api/databases/{service}/sessions/{session}': { response: typeof ENDED_SESSION }
  'POST /api/databases/{service}/url': {
    body: typeof deployIn.DATABASE_URL_BODY
    response: typeof databases.DATABASE_URL
  }
  'POST /api/databases/{service}/switchover': { body: typeof deployIn.SWITCHOVER_BODY }
  'POST /api/databases/{service}/failover': { body: typeof deployIn.FAILOVER_BODY }
  'POST /api/databases/{service}/rebuild': { body: typeof deployIn.REBUILD_BODY }
  'POST /api/buckets/{service}/recover': { body: typeof deployIn.FAILOVER_BODY }
  'POST /api/buckets/{service}/rebuild': { body: typeof deployIn.REBUILD_BODY }
  'POST /api/databases/{service}/reindex': object
  'POST /api/databases/{service}/rotate': { response: typeof OPERATION }
  'POST /api/databases/{service}/shell': { body: typeof deployIn.DATABASE_SHELL_BODY }
  'POST /api/databases/{service}/export': { body: typeof deployIn.DATABASE_EXPORT_BODY }
  'POST /api/databases/{service}/import': { body: typeof deployIn.DATABASE_IMPORT_BODY }
  'POST /api/projects/{project}/stop': { response: typeof OPERATION }
  'POST /api/projects/{project}/start': { response: typeof OPERATION }
  'POST /api/projects/{project}/restart': { response: typeof OPERATION }
  'POST /api/projects/{project}/move': { body: typeof MOVE_REQUEST; response: typeof OPERATION }
  'GET /api/proposals': { response: typeof PROPOSALS }
  'POST /api/proposals/{project}/{id}/approve': { response: typeof projects.PROJECT }
  'DELETE /api/proposals/{project}/{id}': object
  'GET /api/repos': { response: typeof repos.REPOSITORIES }
  'POST /api/repos': { body: typeof repos.REPOSITORY_REQUEST; response: typeof repos.CONNECTED_REPOSITORY }
  'DELETE /api/repos/{name}': object
  'POST /api/repos/{name}/deploy': { body: typeof repos.DEPLOY_HEAD; response: typeof repos.REPOSITORY }
  'POST /api/repos/{name}/approve': { body: typeof repos.APPROVE_PUSH; response: typeof repos.REPOSITORY }
  'POST /api/repos/{name}/file': { body: typeof stored.NEW_FILE; response: typeof repos.REPOSITORY }
  'GET /api/repos/{name}/file': { response: typeof stored.STORED_FILE }
  'PUT /api/repos/{name}/file': { body: typeof stored.FILE_EDIT; response: typeof repos.REPOSITORY }
  'POST /api/repos/{name}/discard': { body: typeof stored.FILE_VERSION; response: typeof repos.REPOSITORY }
  'GET /api/repos/{name}/log': { query: typeof repos.PUSH_LOG_QUERY; response: typeof repos.PUSH_LOG }
  'GET /api/operations': { query: typeof deployIn.OPERATIONS_QUERY; response: typeof OPERATIONS }
  'GET /api/operations/{id}': { query: typeof WATCH_QUERY; response: typeof OPERATION }
  'POST /api/operations/{id}/cancel': { body: typeof deployIn.CANCEL_OPERATION_BODY; response: typeof OPERATION }
  'GET /api/recovery': { response: typeof deploy.RECOVERY }
  'POST /api/recovery/confirm': { body: typeof deployIn.CONFIRM_RECOVERY_BODY; response: typeof timeline.DONE }
  'GET /api/artifacts': { response: typeof artifacts.ARTIFACTS }
  'GET /api/artifacts/{digest}': { response: typeof artifacts.UPLOAD }
  'GET /api/images': { query: typeof deployIn.IMAGES_QUERY; response: typeof artifacts.DEPLOYED_IMAGES }
  'GET /api/layers': { query: typeof deployIn.LAYERS_QUERY; response: typeof artifacts.LAYERS }
  'GET /api/segments': { query: typeof deployIn.SEGMENTS_QUERY; response: typeof artifacts.SEGMENTS }
  'POST /api/artifacts': { body: typeof deployIn.BEGIN_UPLOAD_BODY; response: typeof artifacts.UPLOAD }
  'PUT /api/artifacts/{digest}': { query: typeof deployIn.UPLOAD_PART_QUERY; response: typeof artifacts.UPLOAD }
  'GET /api/secrets': { response: typeof deploy.SECRETS }
  'PUT /api/secrets': { body: typeof deployIn.SET_SECRETS_BODY; response: typeof deploy.SECRETS }
  'PUT /api/secrets/{name}': { body: typeof deployIn.SET_SECRET_BODY; response: typeof deploy.SECRET }
  'DELETE /api/secrets/{name}': object

  'GET /api/gateways': { response: typeof hosts.GATEWAYS }
  'PUT /api/gateways/{id}': { body: ReturnType<typeof hostsIn.setGatewayBody>; response: typeof hosts.GATEWAY }
  'DELETE /api/gateways/{id}': object
  'GET /api/zones': { response: typeof zones.ZONES }
  'PUT /api/zones/{zone}': {
    query: typeof zones.ZONE_QUERY
    body: typeof zones.ZONE_SETTINGS
    response: typeof zones.ZONE_PLAN
  }
  'DELETE /api/zones/{zone}': object
  'POST /api/hosts/{host}/approve': { query: typeof zones.ZONE_QUERY; response: typeof zones.ZONE_PLAN }
  'POST /api/hosts/{host}/adopt': { query: typeof zones.ZONE_QUERY; response: typeof zones.ZONE_PLAN }
  'GET /api/templates': { response: typeof templates.TEMPLATES }
  'POST /api/templates/render': {
    body: typeof templates.TEMPLATE_REQUEST
    response: typeof templates.RENDERED_TEMPLATE
  }
  'POST /api/templates/projects': {
    body: typeof templates.TEMPLATE_REQUEST
    response: typeof templates.TEMPLATE_PROJECT
  }
  'PUT /api/templates/catalogue': { body: typeof templates.CATALOGUE_REQUEST; response: typeof templates.CATALOGUE }
  'DELETE /api/templates/catalogue': object
  'GET /api/domain-grants': { response: typeof hosts.DOMAIN_GRANTS }
  'PUT /api/domain-grants/{domain}/{project}': { response: typeof hosts.DOMAIN_GRANT }
  'DELETE /api/domain-grants/{domain}/{project}': object
  'PUT /api/default-domain': { body: typeof hosts.DEFAULT_DOMAIN; response: typeof hosts.DEFAULT_DOMAIN }
  'DELETE /api/default-domain': object
  'GET /api/hosts': { response: typeof hosts.HOSTS }
  'PUT /api/hosts': { body: typeof hostsIn.SET_HOST_BODY; response: typeof hosts.HOST }
  'POST /api/hosts/{host}/plan': { body: typeof hostsIn.PLAN_HOST_BODY }
  'DELETE /api/hosts/{host}': object
  'GET /api/hosts/{host}/routes': { query: typeof hosts.HOST_ROUTES_QUERY; response: typeof hosts.HOST_ROUTES }
  'GET /api/hosts/{host}/check': { response: typeof hosts.HOST_FINDINGS }
  'GET /api/certificates': { response: typeof hosts.CUSTOM_CERTIFICATES }
  'POST /api/certificates': { body: typeof hostsIn.ADD_CERTIFICATE_BODY; response: typeof hosts.CUSTOM_CERTIFICATE }
  'DELETE /api/certificates/{name}': object
  'POST /api/certificates/{name}/renew': object
}

/** Fails the type check if a key is missing from `ACCESS`. */
type InAccess<Key extends RouteKey> = Key

/** A route that a client can call, such as `PUT /api/gateways/{id}`. */
export type ApiRoute = InAccess<keyof RouteSchemas>

/** The JSON body of a successful response. */
export type ApiResult<Route extends ApiRoute> = Route extends unknown
  ? RouteSchemas[Route] extends { response: infer Schema }
    ? z.output<Schema>
    : void
  : never

/** The query parameters of a route. A parameter that Zod coerces has the input type `unknown`, so its parsed type is used instead. */
export type ApiQuery<Route extends ApiRoute> = RouteSchemas[Route] extends { query: infer Schema }
  ? {
      [Name in keyof z.input<Schema>]: unknown extends z.input<Schema>[Name]
        ? z.output<Schema>[Name & keyof z.output<Schema>]
        : z.input<Schema>[Name]
    }
  : never

type ParamName<Path> = Path extends `${string}{${infer Name}}${infer Rest}` ? Name | ParamName<Rest> : never

type ParamsOption<Route> = [ParamName<Route>] extends [never]
  ? { params?: never }
  : { params: Record<ParamName<Route>, string> }

type QueryOption<Route extends ApiRoute> =
  Record<string, never> extends ApiQuery<Route>
    ? { query?: ApiQuery<Route> }
    : [ApiQuery<Route>] extends [never]
      ? { query?: never }
      : { query: ApiQuery<Route> }

type BodyOption<Route extends ApiRoute> = RouteSchemas[Route] extends { body: infer Schema }
  ? undefined extends z.input<Schema>
    ? { body?: z.input<Schema> }
    : { body: z.input<Schema> }
  : { body?: never }

/** The `params`, `query` and `body` of a call. Each is required, optional or forbidden, depending on the route. */
export type ApiCallOptions<Route extends ApiRoute> = ParamsOption<Route> & QueryOption<Route> & BodyOption<Route>

/**
 * The arguments that follow the route in a call. The only such argument is an options object, which may be omitted if the route requires no
 * options. `Extra` adds a client's own options, such as an abort signal.
 */
export type CallArguments<Route extends ApiRoute, Extra = unknown> =
  Record<string, never> extends ApiCallOptions<Route>
    ? [options?: ApiCallOptions<Route> & Extra]
    : [options: ApiCallOptions<Route> & Extra]
