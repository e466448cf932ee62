import { type Grant, grantOf, USER_ROLES, type UserRole } from '../../base/cluster/identity.ts'

/** Combines what a user's groups give, so that each project has the highest role that any group gives for it. */
export function mergeGrants(given: readonly (UserRole | Grant)[]): Grant | undefined {
  const grants = given.map((each): Grant => (typeof each === 'string' ? { role: each } : each))
  const role = USER_ROLES.findLast((candidate) => grants.some((grant) => grant.role === candidate))
  if (!role) return undefined
  const projectsOf = (wanted: UserRole): string[] =>
    [...new Set(grants.flatMap((grant) => (grant.role === wanted ? (grant.projects ?? '*') : [])))].sort()
  const projects = projectsOf(role)
  if (projects.includes('*')) return { role }
  const views = projectsOf('viewer').filter((name) => !projects.includes(name))
  const owns = projects.filter((name) => grants.some((grant) => grant.owns?.includes(name)))
  return grantOf({ role, projects, owns, ...(views.length > 0 && { views: views.includes('*') ? ['*'] : views }) })
}
