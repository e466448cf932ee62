import type { HostRoute } from '../../deploy/contract/host-steps.ts'
import type { ProjectRequest, Projects } from '../../deploy/contract/project.ts'
import type { Host, GatewayAdmin, HostChange } from '../contract/gateway-admin.ts'
import type { Zones } from '../contract/zones.ts'
import type { HostTable } from '../host-table.ts'

/** What the caller of a deploy may do with hosts. */
interface HostPermissions {
  /**
   * Converts a route to a change of a host.
   * @param among the hosts from which the route could take requests
   * @throws {P2PError} if the caller may not make the change
   */
  permittedChange(
    route: Pick<HostRoute, 'host' | 'service' | 'login'> & { strip_prefix?: boolean },
    among: Pick<GatewayAdmin, 'hosts'>,
  ): Promise<HostChange>
  /** Returns the services of the previews whose hosts the project may take. */
  yieldingServices(request: ProjectRequest): string[]
  /** Says why the caller may not remove the hosts of a hostname, and who can. A command follows the text. */
  removalObstacle(table: HostTable, hosts: readonly Host[], name: string): string | undefined
}

/** The dependencies for planning the hosts of a deploy. */
export interface HostPlanNeeds {
  admin: Pick<GatewayAdmin, 'hosts' | 'setHost'>
  projects: Pick<Projects, 'get' | 'stickyHosts' | 'strippingHosts'> | undefined
  zones: Pick<Zones, 'holdOf'> | undefined
  permissions: HostPermissions
}
