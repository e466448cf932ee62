import { GRANT_ALL } from '../../../base/services/scope.ts'
import { type ControlStore, getJson } from '../../../base/store/control-store.ts'
import type { ProjectRecord } from '../../../deploy/coordinator/projects/project-store.ts'
import type { ProjectConfinement } from '../../../deploy/coordinator/scopes/confinement.ts'
import type { ProjectScopes } from '../../../deploy/coordinator/scopes/project-scopes.ts'
import type { Migration } from '../migrations.ts'
import { addUnconfirmedGrants, type GrantNeeds } from './unconfirmed-grants.ts'

/** Release 3.20 listed here the projects that already had members when it first led the cluster. */
const INHERITED_KEY = 'deploy/inherited-access'

export interface InheritedAccessNeeds extends GrantNeeds {
  store: ControlStore
  confinement: Pick<ProjectConfinement, 'hasDeployers'>
  scopes: Pick<ProjectScopes, 'ruleScopeOf' | 'hasCallers'>
}

/** Before 3.20, a member's code reached everything, and 3.20 let such a project keep that. A production now needs the grant `*` for it. */
export function inheritedAccess(needs: InheritedAccessNeeds): Migration {
  const { store, records, confinement, scopes } = needs
  return {
    number: 1,
    title: 'Grant everything to the productions that had members before 3.20',
    async apply() {
      const listed = await getJson<string[]>(store, INHERITED_KEY)
      const hasInherited = ({ name, scope, access, knownServices }: ProjectRecord): boolean => {
        const hadMembers = listed ? listed.includes(name) : confinement.hasDeployers(name)
        // A successor with the same name has an ID, and any decision of an admin has stored grants.
        return hadMembers && knownServices.length > 0 && !scope?.id && !access?.grants
      }

      for (const { name } of records.all().filter(hasInherited)) {
        const { environment, isPreview } = scopes.ruleScopeOf(name)
        if (environment === undefined && !isPreview && scopes.hasCallers(name))
          await addUnconfirmedGrants(needs, name, [GRANT_ALL])
      }
      await store.transact({ operations: [{ type: 'delete', key: INHERITED_KEY }] })
    },
  }
}
