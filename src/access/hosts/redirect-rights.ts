import { RpcError } from '../../base/errors.ts'
import type { Host } from '../../gateway/contract/gateway-admin.ts'
import { formatHost, HostTable } from '../../gateway/index.ts'
import type { Permit } from '../rights/permit.ts'
import { knownProjects, type Rights, type RightsNeeds } from '../rights/rights.ts'
import { foreignHost, hostPermit } from './host-rights.ts'

type Place = Pick<Host, 'name' | 'path'>

/**
 * Checks that a limited caller may add, change or remove a redirect, which only an owner may.
 * @returns the permit of the projects that they own
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireOwnRedirect(needs: RightsNeeds, rights: Rights, hosts: readonly Host[], place: Place): Permit {
  const permit = hostPermit(needs, rights, rights.owned())
  if (!rights.grant?.owns)
    throw permit.denial("cannot add, change or remove a redirect. Ask the project's owner or an admin")
  if (foreignHost(permit, hosts, place.name))
    throw permit.denial(
      `cannot redirect ${formatHost(place)}, because other services depend on that name. Ask an admin`,
    )
  const isProtected = (host: Host): boolean => formatHost(host) === formatHost(place) && host.service !== undefined
  // A service that has lost its protected host could then be given an open one.
  if (hosts.some(isProtected) && new HostTable(hosts).guardsOf(place.name).length > 0)
    throw permit.denial(`cannot replace ${formatHost(place)}, which has access rules, with a redirect. Remove it first`)
  return permit
}

/**
 * Returns the project that a redirect belongs to. An owner's belongs to the project that has its hostname, or else its target.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED, P2P_RPC_INVALID_PARAMS
 */
export function projectOfRedirect(
  needs: RightsNeeds,
  rights: Rights,
  hosts: readonly Host[],
  { name, redirect, project }: Pick<Host, 'name'> & { redirect: string; project: string | undefined },
): string | undefined {
  if (!rights.isMember) {
    if (project === undefined || knownProjects(needs).includes(project)) return project
    throw new RpcError('P2P_RPC_INVALID_PARAMS', `Unknown project ${project}. List the projects with: p2p projects`)
  }
  const owners = needs.projects?.owners()
  const likely = [name, new URL(redirect).hostname]
    .flatMap((wanted) => hosts.filter((host) => host.name === wanted))
    .map((host) => (host.service === undefined ? host.project : owners?.get(host.service)))
    .find((each) => each !== undefined && rights.grant?.owns?.includes(each))
  return rights.ownedProject(project ?? likely, 'add a redirect')
}
