import type { Grant, UserRole } from '../../base/cluster/identity.ts'
import type { StoredUser } from './user.ts'
import type { UserStore } from './user-store.ts'

/**
 * Follows the projects that someone can deploy without having the whole cluster.
 * @param providerRoles the roles that an identity provider can give. They count before anyone has signed in with them
 */
export function projectDeployers(
  users: Pick<UserStore, 'all' | 'onChange'>,
  providerRoles: readonly (UserRole | Grant)[],
): { projects(): ReadonlySet<string>; onChange(listener: () => void): () => void } {
  const ofProvider = providerRoles.flatMap(
    (grant) => (typeof grant === 'object' && grant.role !== 'viewer' && grant.projects) || [],
  )
  return {
    projects: () => new Set([...users.all().flatMap(deployedBy), ...ofProvider]),
    onChange: (listener) => users.onChange(listener),
  }
}

/** An agent only proposes, and a token for previews deploys nothing else. */
function deployedBy({ role, program, projects = [] }: StoredUser): readonly string[] {
  const mayDeploy = program ? program.rights === 'deploy' : role !== 'viewer'
  return mayDeploy ? projects : []
}
