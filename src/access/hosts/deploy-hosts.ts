import type { ProjectRequest, Projects } from '../../deploy/contract/project.ts'
import type { Host } from '../../gateway/contract/gateway-admin.ts'
import type { Zones } from '../../gateway/contract/zones.ts'
import type { HostPlanNeeds } from '../../gateway/hosts/index.ts'
import { type HostTable, isDashboard } from '../../gateway/index.ts'
import { isCreatedBy, type PreviewStatus } from '../../pushes/contract/previews.ts'
import { type HostContext, permittedChange, type HostChangeNeeds } from './host-changes.ts'
import { foreignHost } from './host-rights.ts'

export interface DeployHostContext extends HostContext {
  needs: HostChangeNeeds & {
    projects?: Pick<Projects, 'servicesOf' | 'stickyHosts' | 'strippingHosts'>
    zones?: Pick<Zones, 'holdOf'>
  }
  admin: HostPlanNeeds['admin']
}

/** Returns what the planner of a deploy's hosts needs, with the permissions of one caller. */
export function hostPlanNeeds(context: DeployHostContext): HostPlanNeeds {
  const { needs, admin } = context
  return {
    admin,
    projects: needs.projects,
    zones: needs.zones,
    permissions: {
      permittedChange: (route, among) => permittedChange({ ...context, admin: among }, route),
      yieldingServices: (request) => yieldingServices(context, request),
      removalObstacle: (table, hosts, name) => removalObstacle(context, table, hosts, name),
    },
  }
}

/** Returns the services of the previews whose hosts a project may take. A limited caller cannot touch the previews of other projects. */
function yieldingServices({ needs, rights, permit }: DeployHostContext, request: ProjectRequest): string[] {
  if (request.preview) return []
  const repository = needs.repositories?.list().find(({ name }) => name === request.project)

  function yields(preview: PreviewStatus): boolean {
    if (!permit.limits || preview.project === request.project) return true
    if (preview.project !== repository?.project) return false

    // The request is for an environment, which replaces the preview of its own branch.
    const isReplaced = preview.branch === repository.branch && isCreatedBy(preview, repository.url)
    return isReplaced || rights.own().hasPreviewsOf(preview.project)
  }

  const previews = needs.previews?.list() ?? []
  return previews.filter(yields).flatMap(({ runsAs }) => needs.projects?.servicesOf(runsAs) ?? [])
}

/** A token that could remove a protected host could add it again without its rules. */
function removalObstacle(
  { rights, permit }: HostContext,
  table: HostTable,
  hosts: readonly Host[],
  name: string,
): string | undefined {
  if (!rights.isAdmin && hosts.some((host) => host.name === name && isDashboard(host)))
    return `${name} serves the dashboard. Ask an admin to run`
  const mayRemove = rights.may('DELETE /api/hosts/{host}') && !(rights.isMember && foreignHost(permit, hosts, name))
  if (!mayRemove && table.guardsOf(name).length > 0) return `${name} has access rules. Ask ${permit.superior} to run`
  return undefined
}
