import type { Grant, UserRole } from '../../../src/base/cluster/identity.ts'

export type MemberRole = Exclude<UserRole, 'admin'>

/** Returns the role that a grant gives in a project that it names. */
export function roleIn({ role, projects, views }: Grant, project: string): UserRole | undefined {
  return projects?.includes(project) ? role : views?.includes(project) ? 'viewer' : undefined
}

/** Changes or removes a member's role in one project, and keeps the others. Returns undefined if no rights remain. */
export function withMembership(grant: Grant, project: string, role: MemberRole | undefined): Grant | undefined {
  const names = new Set([...(grant.projects ?? []), ...(grant.views ?? []), project])
  const { operator, viewer } = Object.groupBy(
    names,
    (name) => (name === project ? role : roleIn(grant, name)) ?? 'none',
  )
  if (operator) return { role: 'operator', projects: operator, ...(viewer && { views: viewer }) }
  return viewer && { role: 'viewer', ...(!viewer.includes('*') && { projects: viewer }) }
}
