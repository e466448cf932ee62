import type { Logger } from '../../../base/logging/log.ts'
import { GRANT_ALL, GRANTS_MAX } from '../../../base/services/scope.ts'
import type { ProjectStore } from '../../../deploy/coordinator/projects/project-store.ts'
import { grantsOf, withGrants } from '../../../deploy/coordinator/scopes/project-grants.ts'

export interface GrantNeeds {
  log: Logger
  records: ProjectStore
}

/** Stores ordinary grants, which `p2p status` lists until an admin has kept or removed them. */
export async function addUnconfirmedGrants(
  { log, records }: GrantNeeds,
  project: string,
  names: readonly string[],
): Promise<void> {
  await records.update(project, ({ access }) => {
    const before = grantsOf(access)
    const { grants = [], methods = [] } = withGrants(access, [...before, ...names])

    // The project has reached everything so far, and no list that fits would keep it working.
    const fitting = grants.length > GRANTS_MAX ? [...before, ...methods, GRANT_ALL] : [...before, ...names]
    const added = fitting.filter((name) => !before.includes(name))
    const unconfirmed = [...new Set([...(access?.unconfirmed ?? []), ...added])].sort()
    return { access: withGrants({ ...access, unconfirmed }, fitting) }
  })

  const { unconfirmed } = records.get(project).access ?? {}
  log.info('Granted a project what it has relied on', { project, grants: unconfirmed })
}
