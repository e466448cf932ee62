import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { RpcError } from '../../base/errors.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import type { Secrets } from '../../deploy/contract/secrets.ts'
import type { User } from '../accounts/user.ts'
import type { Oidc } from '../oidc/oidc.ts'
import { knownProjects, type RightsNeeds, type Rights } from '../rights/rights.ts'

interface CreateProjectNeeds extends RightsNeeds {
  oidc?: Pick<Oidc, 'projects'>
  secrets?: Pick<Secrets, 'list'>
}

/**
 * Gives a member a new project's name, and makes them its owner.
 * @throws {RpcError} P2P_RPC_INVALID_PARAMS, P2P_RPC_ACCESS_DENIED; P2P_DEPLOY_REFUSED if the name is taken
 */
export async function createProject(needs: CreateProjectNeeds, rights: Rights, name: string): Promise<void> {
  const { caller } = rights
  if (caller.kind !== 'person' || !rights.isMember)
    throw new RpcError(
      'P2P_RPC_INVALID_PARAMS',
      'You have a role in the whole cluster, so a first deploy creates the project. Run p2p deploy',
    )
  if (!rights.grant?.creates)
    throw new RpcError(
      'P2P_RPC_ACCESS_DENIED',
      `${caller.name} cannot create projects. An admin can allow it with the option --create-projects of p2p users set-role`,
    )

  const users = needs.people?.admin
  if (!users) throw coordinatorOnly(needs.membership, 'manage users')

  await users.addCreated(caller.name, name, () => {
    if (!isTaken(needs, users.list(), name, rights.grant?.owns ?? [])) return
    throw new RpcError(
      'P2P_DEPLOY_REFUSED',
      `The name ${name} is taken, or could be confused with a project, environment, service or secret that exists. Choose a name that starts differently`,
    )
  })
}

/** A project gets the services, volumes, secrets and environments whose names start like its own, so none of those may be another's. */
function isTaken(needs: CreateProjectNeeds, users: readonly User[], name: string, owned: readonly string[]): boolean {
  const projects = [
    ...knownProjects(needs),
    ...users.flatMap((user) => [...(user.views ?? []), ...(user.services ?? [])]),
    ...(needs.oidc?.projects ?? []),
    // A removed project may have left data.
    ...[...(needs.projects?.owners().values() ?? [])].filter((project) => project !== undefined),
  ]
  // Only an admin can restore the backups of a deleted project, so they do not hold its name.
  const backedUp = (needs.serviceBackups?.list() ?? []).filter(
    (directory) => directory.services.length > 0 || needs.deletions?.deletedAtMs(directory.name) === undefined,
  )
  const others = [
    ...projects,
    ...(needs.projects?.owners().keys() ?? []),
    ...needs.membership.members().flatMap(({ record }) => record.services.map((service) => service.name)),
    ...backedUp.map((directory) => directory.name),
    ...(needs.secrets?.list().map((secret) => secret.name.replace(/\/.*/, '')) ?? []),
  ]

  const startsLike = (longer: string, shorter: string): boolean =>
    /^(?:$|[-_])/.test(longer.slice(shorter.length)) && longer.startsWith(shorter)
  const [parent] = projects.filter((project) => startsLike(name, project)).sort((a, b) => b.length - a.length)
  const isEnvironment = parent !== undefined && owned.includes(parent) && !name.startsWith(`${parent}-preview`)
  return (
    isBuiltInService(name) ||
    needs.deletions?.hasRecord(name) === true ||
    (parent !== undefined && !isEnvironment) ||
    others.some((other) => startsLike(other, name))
  )
}
