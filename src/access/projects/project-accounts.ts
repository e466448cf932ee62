import { type Grant, memberGrant, rolesOf } from '../../base/cluster/identity.ts'
import type { Belongings } from '../../deploy/contract/project-deletion.ts'
import type { User } from '../accounts/user.ts'
import type { Oidc } from '../oidc/oidc.ts'
import type { Rights, RightsNeeds } from '../rights/rights.ts'

interface ProjectAccountNeeds extends Pick<RightsNeeds, 'people'> {
  oidc?: Pick<Oidc, 'projects'>
}

/** Returns the service accounts that lose their access when a project is deleted. */
export function tokensOf({ people }: ProjectAccountNeeds, project: string, services: readonly string[]): Belongings[] {
  if (!people) return []
  const { admin } = people
  const hasAccess = (user: User): boolean =>
    rolesOf(user).has(project) || (user.services ?? []).some((service) => services.includes(service))
  const names = admin.list().flatMap((user) => (user.program !== undefined && hasAccess(user) ? user.name : []))

  async function narrowAll(): Promise<void> {
    for (const name of names) await admin.narrowServiceAccount(name, { project, services })
  }

  return [{ what: 'Access of tokens', names, delete: narrowAll }]
}

/** Returns the users who lose their role when a project is deleted. */
export function membersOf({ people, oidc }: ProjectAccountNeeds, { caller }: Rights, project: string): Belongings[] {
  if (!people) return []
  const { admin } = people
  const isCaller = ({ name }: User): boolean => caller.kind === 'person' && caller.name === name

  // The caller goes last, so that they can still finish the deletion if it is interrupted.
  const members = admin
    .list()
    .filter((user) => user.program === undefined && rolesOf(user).has(project))
    .sort((a, b) => Number(isCaller(a)) - Number(isCaller(b)))

  function remainingGrant(user: User): Grant | undefined {
    const roles = rolesOf(user)
    roles.delete(project)
    return roles.size > 0 || user.creates || isCaller(user) ? memberGrant(roles, user.creates) : undefined
  }

  const warnings: string[] = []
  if (members.some(isCaller)) warnings.push('Your role changes, so you have to sign in again afterwards')
  if (members.some((user) => !isCaller(user)))
    warnings.push(
      'Its members are signed out. An account is deleted with its last project, unless it may create projects',
    )
  if (oidc?.projects.includes(project))
    warnings.push(`oidc.roles still gives access to ${project}, and reserves its name, until an admin removes it there`)

  return [
    {
      what: 'Access of members',
      names: members.map(({ name }) => name),
      warnings,
      async delete() {
        for (const { name } of members) await admin.remove(name, remainingGrant)
      },
    },
  ]
}
