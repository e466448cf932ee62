import { registerBucketRepairRoutes } from './deployments/bucket-repair-routes.ts'
import { registerDatabaseRoutes } from './deployments/database-routes.ts'
import type { App } from './server/fastify-app.ts'
import type { RouteNeeds } from './http-needs.ts'
import { registerAlertRoutes } from './timeline/alert-routes.ts'
import { registerArtifactRoutes } from './deployments/artifact-routes.ts'
import { registerAccountRoutes } from './users/account-routes.ts'
import { registerAcmeRoutes } from './certificates/acme-routes.ts'
import { registerAuditRoutes } from './timeline/audit-routes.ts'
import { registerBackupRoutes } from './services/backup-routes.ts'
import { registerSignInRoutes } from './users/sign-in-routes.ts'
import { registerClusterRoutes } from './cluster/cluster-routes.ts'
import { registerControlRoutes } from './services/control-routes.ts'
import { registerCoordinatorRoutes } from './coordinators/coordinator-routes.ts'
import { registerDashboardPageRoutes } from './dashboard/dashboard-page-routes.ts'
import { registerDashboardRoutes } from './dashboard/dashboard-routes.ts'
import { registerNodeCheckRoute } from './deployments/node-check-route.ts'
import { registerOperationRoutes } from './deployments/operation-routes.ts'
import { registerDeleteProjectRoutes } from './deployments/delete-project-routes.ts'
import { registerCreateProjectRoute } from './deployments/create-project-route.ts'
import { registerProjectChangeRoutes } from './deployments/project-change-routes.ts'
import { registerProjectRoutes } from './deployments/project-routes.ts'
import { registerDeploymentRoutes } from './deployments/deployment-routes.ts'
import { type OpenApiSource, registerDocsRoutes } from './docs/docs-routes.ts'
import { registerEnrolmentRoutes } from './certificates/enrolment-routes.ts'
import { registerEventRoutes } from './cluster/event-routes.ts'
import { registerHostRoutes } from './hosts/host-routes.ts'
import { registerZoneRoutes } from './hosts/zone-routes.ts'
import { registerHostSignInRoute } from './hosts/host-sign-in-route.ts'
import { registerInstallRoutes } from './install/install-routes.ts'
import { registerLogRoutes } from './logs/log-routes.ts'
import { registerTraceRoutes } from './logs/trace-routes.ts'
import { registerMetricsRoute } from './metrics/metrics-route.ts'
import { registerOidcRoutes } from './users/oidc-routes.ts'
import { registerPasskeyRoutes } from './users/passkey-routes.ts'
import { registerPreviewRoutes } from './deployments/preview-routes.ts'
import { registerRehearsalRoutes } from './deployments/rehearsal-routes.ts'
import { registerRecoveryRoutes } from './deployments/recovery-routes.ts'
import { registerProposalRoutes } from './deployments/proposal-routes.ts'
import { registerRepositoryRoutes } from './deployments/repository-routes.ts'
import { registerTemplateRoutes } from './deployments/template-routes.ts'
import { registerSecretRoutes } from './deployments/secret-routes.ts'
import { registerServiceRoutes } from './services/service-routes.ts'
import { registerTaskRoutes } from './tasks/task-routes.ts'
import { registerTimelineRoutes } from './timeline/timeline-routes.ts'
import { registerTrustRoutes } from './certificates/trust-routes.ts'
import { registerUserRoutes } from './users/user-routes.ts'
import { registerVariableRoutes } from './deployments/variable-routes.ts'
import { registerBucketImportRoute } from './deployments/bucket-import-route.ts'

/**
 * Registers all routes. This is done both to serve the routes and to generate the OpenAPI document. `needs` is not used when generating the
 * document.
 */
export function registerRoutes(app: App, needs: RouteNeeds, openApi: OpenApiSource): void {
  registerClusterRoutes(app, needs)
  registerCoordinatorRoutes(app, needs)
  registerEventRoutes(app, needs)
  registerServiceRoutes(app, needs)
  registerMetricsRoute(app, needs)
  registerLogRoutes(app, needs)
  registerTraceRoutes(app, needs)
  registerTaskRoutes(app, needs)
  registerTimelineRoutes(app, needs)
  registerAlertRoutes(app, needs)
  registerDocsRoutes(app, needs, openApi)
  registerDashboardPageRoutes(app, needs)
  registerSignInRoutes(app, needs)
  registerAccountRoutes(app, needs)
  registerPasskeyRoutes(app, needs)
  registerOidcRoutes(app, needs)
  registerUserRoutes(app, needs)
  registerEnrolmentRoutes(app, needs)
  registerInstallRoutes(app, needs)
  registerTrustRoutes(app, needs)
  registerAcmeRoutes(app, needs)
  registerAuditRoutes(app, needs)
  registerDashboardRoutes(app, needs)
  registerDeploymentRoutes(app, needs)
  registerProjectRoutes(app, needs)
  registerProjectChangeRoutes(app, needs)
  registerCreateProjectRoute(app, needs)
  registerDeleteProjectRoutes(app, needs)
  registerVariableRoutes(app, needs)
  registerDatabaseRoutes(app, needs)
  registerBucketImportRoute(app, needs)
  registerBucketRepairRoutes(app, needs)
  registerPreviewRoutes(app, needs)
  registerRehearsalRoutes(app, needs)
  registerProposalRoutes(app, needs)
  registerRepositoryRoutes(app, needs)
  registerTemplateRoutes(app, needs)
  registerOperationRoutes(app, needs)
  registerNodeCheckRoute(app, needs)
  registerControlRoutes(app, needs)
  registerBackupRoutes(app, needs)
  registerArtifactRoutes(app, needs)
  registerSecretRoutes(app, needs)
  registerRecoveryRoutes(app, needs)
  registerHostRoutes(app, needs)
  registerZoneRoutes(app, needs)
  registerHostSignInRoute(app, needs)
}
