import { join } from 'node:path'
import type { GatewayAdmin } from '../../gateway/contract/gateway-admin.ts'
import { systemClock as clock } from '../../platform/index.ts'
import type { ClusterRepositories } from '../../pushes/coordinator/repositories/cluster-repositories.ts'
import { systemTools } from '../../runtime/index.ts'
import { createTemplates } from '../../templates/coordinator/cluster-templates.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { Orchestration } from './orchestration.ts'

/** Creates the component that starts projects from templates. Leader only. */
export function createClusterTemplates(
  { node, coordinator, term }: ControlPlaneNeeds,
  { admin: { secrets }, pushVariables }: Orchestration,
  gateways: Pick<GatewayAdmin, 'defaultDomain'>,
  repositories: ClusterRepositories,
): ReturnType<typeof createTemplates> {
  return createTemplates({
    clock,
    secrets,
    repositories,
    store: term.store,
    host: node.services.host,
    directory: join(coordinator.checkouts, 'catalogue'),
    secretsOf: (project) => pushVariables(project, false).values,
    defaultDomain: () => gateways.defaultDomain(),
    hasSandbox: async () => (await systemTools()).bwrap !== undefined,
  })
}
